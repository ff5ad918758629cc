package pd

import (
	"context"
	"time"

	"github.com/miruvor/miruvor/pd/cluster"
	"github.com/miruvor/miruvor/pd/health"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// timeResetLasts is how long the stores are told of a call of ResetTime. The request is not stored, because it is right
// only for the clocks that the administrator has just seen.
const timeResetLasts = 2 * time.Second

// ResetTime implements pdpb.PlacementServer (R86).
func (a *admin) ResetTime(context.Context, *pdpb.ResetTimeRequest) (*pdpb.ResetTimeResponse, error) {
	t, err := a.service.leading()
	if err != nil {
		return nil, err
	}
	var shards []cluster.ShardFacts
	var expired []health.Issue
	t.withView(func(v *cluster.View) {
		in := v.Inspect(time.Now())
		shards, expired = in.Shards(), health.EarlyExpiries(in)
	})
	resp := &pdpb.ResetTimeResponse{}
	for _, issue := range expired {
		resp.EarlyExpiries = append(resp.EarlyExpiries, issue.String())
	}
	for _, sh := range shards {
		if sh.NeedsTimeReset() || sh.Redating != nil {
			resp.Shards = append(resp.Shards, &pdpb.ShardReset{Shard: uint64(sh.ID), Ahead: sh.NeedsTimeReset(), Redating: sh.Redating})
		}
		switch {
		case sh.Leader == 0:
			resp.Leaderless++
		case sh.NeedsTimeReset():
			resp.Pending++
		default:
			resp.WaitS = max(resp.WaitS, uint64(sh.TimeAhead.Seconds()))
		}
	}
	if resp.Pending == 0 {
		return resp, nil
	}
	t.timeResetAsked.Store(new(time.Now()))
	return resp, nil
}

func (t *term) resetsTime() bool {
	asked := t.timeResetAsked.Load()
	return asked != nil && time.Since(*asked) < timeResetLasts
}
