package dispatch

import (
	"context"
	"errors"
	"time"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/net/callstream"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/router/routing/retry"
	"github.com/miruvor/miruvor/router/routing/routes"
)

// StartAtStore is like Start, but always sends the read to the given store, even after a leader change or a split. It
// is used to read a cut. Each shard's snapshot exists on only one store, so the request fails with CUT_LOST if that
// store stays unreachable (B41).
func (d *Dispatcher) StartAtStore(
	ctx context.Context, store ident.StoreID, shard ident.ShardID, req *kvpb.Request, deadline time.Time, respond func(*kvpb.Response),
) {
	route := &routes.Route{
		Shard: shard, Epoch: &metapb.Epoch{}, Target: &kvpb.Target{Shard: uint64(shard)},
		Stores: []ident.StoreID{store}, Leader: store,
	}
	d.launch(&flight{dispatcher: d, ctx: ctx, req: req, deadline: deadline, respond: respond, attempts: retry.Attempts{Kind: retry.AtStore, Route: route}})
}

// handleMissingStore follows an attempt that could not reach its store. It reports whether it has ended the request,
// which it does only for one that no other store can serve.
func (f *flight) handleMissingStore(why *kvpb.ErrorDetail) bool {
	a := &f.attempts
	if a.Kind != retry.AtStore {
		return false
	}
	if f.req.GetCutStep().GetStep() == kvpb.CutStep_CUT_STEP_RELEASE {
		// The caller does not wait for the store. The retries go on, because after a short outage it still has the pin.
		respond := f.respond
		f.respond = func(*kvpb.Response) {}
		respond(kvpb.ErrorResponse(f.detail(why.Reason, "%s", why.Message)))
	}
	outage := time.Since(f.began) // The pool knows no outage of a store that has left the cluster.
	if down, ok := errors.AsType[*callstream.DownError](f.dispatcher.pool.Err(a.Store)); ok {
		outage = max(outage, time.Since(down.Since))
	}
	what, patience := "cut", cutOutage
	if f.req.GetPinPage().GetOwner() != 0 || f.req.GetPinGet().GetOwner() != 0 || f.req.GetCutStep().GetOwner() != 0 {
		what, patience = "snapshot", snapshotOutage
	}
	if outage < patience {
		return false
	}
	f.fail(f.detail(kvpb.Reason_REASON_CUT_LOST, "only store %d has shard %d of the %s, and it has been unreachable for %v: take another %s",
		a.Store, a.Route.Shard, what, outage.Round(time.Second), what))
	return true
}
