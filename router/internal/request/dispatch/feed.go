package dispatch

import (
	"cmp"
	"context"
	"time"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/tenant/guard"
	"github.com/miruvor/miruvor/router/routing/retry"
	"github.com/miruvor/miruvor/router/routing/routes"
	"github.com/miruvor/miruvor/shard/partition"
	"github.com/miruvor/miruvor/shard/request"
)

// StartFeedPage requests a feed page for watches, from the shard that owns the request's hash range. It fails with
// EPOCH_STALE if that range lies in several shards.
//
// The request is a long poll, which the store may hold while no key changes. It therefore does not count towards the
// router's limit on requests in flight, and is neither timed nor logged as slow. The caller must bound the number of
// such requests itself.
func (d *Dispatcher) StartFeedPage(ctx context.Context, page *kvpb.FeedPageRequest, deadline time.Time, respond func(*kvpb.Response)) {
	req := &kvpb.Request{Call: &kvpb.Request_FeedPage{FeedPage: page}}
	f := &flight{
		dispatcher: d, ctx: ctx, req: req, deadline: deadline, respond: respond,
		name: request.Name(req), caller: guard.From(ctx), began: time.Now(), attempts: retry.Attempts{Kind: retry.FeedPage},
	}
	f.begin()
	if denied := cmp.Or(f.caller.CheckAdmitted(), f.caller.Authorize(f.name, req)); denied != nil {
		f.fail(denied)
		return
	}
	f.attempt()
}

// routeOfFeed returns the route of the shard whose changes a watch requests, or nil if the requested hashes lie in
// several shards.
func routeOfFeed(page *kvpb.FeedPageRequest, table *routes.Table) *routes.Route {
	route := table.FindHash(partition.Hash(page.GetRange().GetFirst()))
	if !route.Range.Contains(partition.Hash(page.GetRange().GetLast())) {
		return nil
	}
	return route
}

// recordHeld updates the request counters for a long poll, in which the store waits until a key changes. Watches and
// blocking commands send such requests. The latency is not recorded, because it is mostly waiting time.
func (m *metrics) recordHeld(f *flight, r *kvpb.Response) {
	if d := r.GetError(); d != nil {
		m.requests.WithLabelValues(f.name, reasonName(d.Reason)).Inc()
		return
	}
	m.calls[f.name].ok.Inc()
}
