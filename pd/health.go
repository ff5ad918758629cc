package pd

import (
	"context"
	"slices"
	"time"

	"github.com/miruvor/miruvor/pd/cluster"
	"github.com/miruvor/miruvor/pd/placement"
	"github.com/miruvor/miruvor/pd/schedule"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// reviewTimeout bounds the wait for a keeper that is blocked on etcd. The status
// then holds the findings of the last review.
const reviewTimeout = 250 * time.Millisecond

// clusterStatus is the one source of findings for cluster health, metrics and alerts.
func (s *Server) clusterStatus(ctx context.Context, t *term) *pdpb.ClusterStatusResponse {
	ctx, cancel := context.WithTimeout(ctx, reviewTimeout)
	defer cancel()
	_ = t.ask(ctx, func(k *keeper) error {
		k.refresh()
		return nil
	})
	var status *pdpb.ClusterStatusResponse
	t.see(func(v *cluster.View) { status = v.Status(time.Now()) })
	if found := t.placementFindings.Load(); found != nil {
		cluster.Tell(status, *found)
	}
	cluster.Tell(status, append(s.findDrivers(), s.findLowDisk()...))
	status.PdLeader = s.Addr()
	return status
}

// actionRequired counts the findings for which cluster health exits with an error.
func actionRequired(status *pdpb.ClusterStatusResponse) (n int) {
	for _, f := range status.Details {
		if f.Todo != "" || f.Outage {
			n++
		}
	}
	return n
}

// refresh brings the picture and the findings up to date for a request. However
// many requests come, this takes a tenth of the keeper's time at most.
func (k *keeper) refresh() {
	if p := k.placing.picture; p == nil || !p.Settled {
		return // the first reports are arriving: a request would act on a part of them
	}
	if now := time.Now(); now.After(k.placing.nextRefresh) {
		k.repaint(now)
		k.placing.nextRefresh = now.Add(10 * time.Since(now))
	}
}

// repaint takes a new picture and reviews it. Every change that a user asks for
// ends with it, so that the next query shows the effect.
func (k *keeper) repaint(now time.Time) {
	if k.placing.picture == nil {
		return // the records have not been read yet
	}
	k.see(func(v *cluster.View) { k.placing.picture = v.Picture(now) })
	k.review(now)
}

// review publishes what placement cannot repair by itself.
func (k *keeper) review(now time.Time) {
	findings := slices.Concat(
		k.steeringFindings(now),
		schedule.Findings(k.input()),
		k.settingFindings(),
		placement.LabelFindings(k.placing.picture, k.placing.rules),
		k.drainFindings(),
		k.wishFindings(now),
	)
	k.placementFindings.Store(&findings)
}
