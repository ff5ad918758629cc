package pd

import (
	"time"

	"github.com/miruvor/miruvor/pd/cluster"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// WatchRoutes streams the routing table and its changes to a watcher, such as a router. Updates are not queued. A
// slow watcher skips intermediate states, and gets the latest state of each shard.
func (s *service) WatchRoutes(req *pdpb.WatchRoutesRequest, stream pdpb.PD_WatchRoutesServer) error {
	t, err := s.leading()
	if err != nil {
		return err
	}
	if req.WithAccess {
		if err := t.copies.awaitVouched(stream.Context(), t); err != nil {
			return s.statusOf(t, err)
		}
		// Confirm with etcd that this driver still leads, before sending the access policy. A deposed leader may have
		// an outdated policy. A router that has just started knows no newer one, and would accept it.
		if err := t.metaTerm.Confirm(stream.Context()); err != nil {
			return s.statusOf(t, err)
		}
	}
	t.metrics.watchers.Inc()
	defer t.metrics.watchers.Dec()
	feed := accessFeed{router: s.server.watchingRouter(stream.Context(), req), trusted: s.server.originOf(stream.Context()).Trusted}
	confirm := time.NewTicker(confirmInterval)
	defer confirm.Stop()

	for seen, first := req.From, true; ; first = false {
		changed := t.routes.listen()
		if err := t.checkNotLost(); err != nil {
			return err
		}
		update := t.routesSince(seen)
		if update == nil && first {
			// Send an empty update, so that the watcher knows that the stream works.
			update = &pdpb.RouteUpdate{Version: seen, Cluster: uint64(t.cluster.ID)}
		}
		if update != nil {
			seen = update.Version
			update.Stores, update.BackupId = t.relocation.Confirmed(update.Stores), uint64(t.relocation.BackupID)
		}
		update, err = feed.complete(t, update)
		if update != nil {
			err = stream.Send(update)
		}
		if err != nil {
			return err
		}
		select {
		case <-confirm.C:
		case <-changed:
			time.Sleep(minUpdateGap) // wait, so that several changes share one update
		case <-stream.Context().Done():
			return stream.Context().Err()
		case <-t.ctx.Done():
			return s.server.notLeader()
		}
	}
}

// servesRouters reports whether a router that called WatchRoutes now would get the access policy.
func (t *term) servesRouters() bool { return t.copies.isDecided(t) && t.checkNotLost() == nil }

func (t *term) routesSince(from *pdpb.RouteVersion) (update *pdpb.RouteUpdate) {
	t.withView(func(v *cluster.View) { update = v.Routes(from, time.Now()) })
	return update
}
