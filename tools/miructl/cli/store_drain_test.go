package cli_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/pdpb"
)

func TestWaitingForDrains(t *testing.T) {
	type drains = []*pdpb.Drain
	half := drains{{Store: 4, Empty: true}, {Store: 5, ReplicasLeft: 2}}
	stuck := drains{half[0], {Store: 5, ReplicasLeft: 1, Obstacle: "it cannot leave shard 7"}}
	for name, c := range map[string]struct {
		answers []drains
		code    int
		said    string
	}{
		"both end":         {[]drains{half, {{Store: 5, Empty: true, Stopped: true}}}, 0, "store 5 is empty: it has stopped, so run miructl store remove 5"},
		"one is cancelled": {[]drains{half, half[:1]}, 6, "store 5 is no longer draining"},
		"one is stuck":     {append([]drains{half}, slices.Repeat([]drains{stuck}, 1000)...), 6, "the drain of store 5 cannot end, because it cannot leave shard 7"},
	} {
		waittest.InVirtualTime(t, func(t *testing.T) {
			pd := twoShards().start(t)
			for _, answer := range c.answers {
				pd.placement.operators = append(pd.placement.operators, &pdpb.ListOperatorsResponse{Drains: answer})
			}
			got := pd.run("store", "drain", "4", "5", "--wait")
			if got.code != c.code || !strings.Contains(got.err, c.said) || strings.Count(got.err, "store 5 is draining: 2 replicas") != 1 {
				t.Errorf("%s: exit code %d: %s", name, got.code, got.err)
			}
		})
	}
}
