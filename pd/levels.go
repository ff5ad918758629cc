package pd

import (
	"context"
	"strings"
	"time"

	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/pd/cluster"
	"github.com/miruvor/miruvor/pd/meta"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// RaiseLevel implements pdpb.PlacementServer. It raises the cluster's feature level as far as all processes support,
// or says what prevents that.
func (a *admin) RaiseLevel(ctx context.Context, _ *pdpb.RaiseLevelRequest) (*pdpb.RaiseLevelResponse, error) {
	return &pdpb.RaiseLevelResponse{}, a.do(ctx, func(c *coordinator) error {
		var blockers []*pdpb.Finding
		err := c.raiseLevel(ctx, func(v *cluster.View, now time.Time) (supported level.Level) {
			supported, blockers = v.SupportedLevel(now)
			return supported
		})
		if err != nil || len(blockers) == 0 {
			return err
		}
		var reasons []string
		for _, b := range blockers {
			reasons = append(reasons, b.What+": "+b.Todo)
		}
		return meta.Refuse("the feature level cannot be raised: %s", strings.Join(reasons, "; "))
	})
}

// raiseLevel raises the cluster to the feature level that the callback returns. It blocks the registration of stores
// until the level is written, so that no store of an older release can join in between (L8).
func (c *coordinator) raiseLevel(ctx context.Context, target func(*cluster.View, time.Time) level.Level) error {
	release, err := c.holdRegistry(ctx)
	if err != nil {
		return err
	}
	defer release()
	var from, to level.Level
	c.withView(func(v *cluster.View) { from, to = v.Level(), target(v, time.Now()) })
	if to <= from {
		return nil
	}
	if err := c.metaTerm.RaiseLevel(ctx, to); err != nil {
		c.stale = true // Reload the records from etcd later, because the write may have taken effect despite the error.
		return err
	}
	c.withView(func(v *cluster.View) { v.SetLevel(to) })
	c.logRaise(from, to)
	return nil
}

func (t *term) logRaise(from, to level.Level) {
	t.log.Info("raised the feature level; older releases can no longer join", "from", from, "to", to)
}

func driversOf(e *meta.Election) []cluster.Process {
	var drivers []cluster.Process
	for i, c := range e.All {
		drivers = append(drivers, cluster.Process{Name: "placement driver " + c.Addr, Start: e.Began(i), Newest: level.Of(c.Newest)})
	}
	return drivers
}
