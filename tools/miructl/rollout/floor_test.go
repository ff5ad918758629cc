package rollout_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/tools/miructl/bundle"
	"github.com/miruvor/miruvor/tools/miructl/rollout"
)

type belowFloor struct{ rollout.Cluster }

func (belowFloor) Look(context.Context) (rollout.View, error) {
	return rollout.View{}, level.CheckCluster(level.Oldest - 1)
}

func TestAClusterBelowTheFloorGetsNoMachineAndNoRestart(t *testing.T) {
	inWorld(t, "a b c", func(w *world) {
		w.grants = 3
		w.boot("d")
		add := func(r *rollout.Rollout) (rollout.Outcome, error) { return r.Add(w.t.Context(), []string{"d"}) }
		for _, run := range []command{add, w.switchTo(bundle.Combined)} {
			r, began := w.overSSH(), time.Now()
			r.Connect = func(bundle.Access) rollout.Cluster { return belowFloor{w} }
			if _, err := run(r); !errors.Is(err, level.ErrBelowFloor) || time.Since(began) > 0 {
				w.t.Errorf("after %v: %v", time.Since(began), err)
			}
		}
		if hosts := must(w.dir.State()).Hosts(); len(hosts) != 3 || w.grants != 3 {
			w.t.Errorf("the plan has %v, and %d grants are left", hosts, w.grants)
		}
	})
}
