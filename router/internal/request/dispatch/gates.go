package dispatch

import (
	"context"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/miruvor/miruvor/internal/keyspace"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/tenant/guard"
	"github.com/miruvor/miruvor/router/routing/parts"
	"github.com/miruvor/miruvor/router/routing/routes"
	"github.com/miruvor/miruvor/shard/command"
)

// gateTimeout bounds a router's own change of a gate. The next request that meets the gate repeats an opening.
const gateTimeout = 10 * time.Second

// RoutesOfGate returns the shards that can have keys with the gate's prefix.
func RoutesOfGate(table *routes.Table, g *kvpb.Gate) []*routes.Route {
	if keyspace.InOneShard(g.Prefix) {
		return []*routes.Route{table.Find(g.Prefix)}
	}
	return table.Routes()
}

// StartGate sets a gate in one shard, without a check of permissions. The response is nil if the shard has split.
func (d *Dispatcher) StartGate(ctx context.Context, route *routes.Route, r *kvpb.SetGateRequest, deadline time.Time, respond func(*kvpb.Response)) {
	d.StartPinned(guard.Trusted(ctx), Pinned{
		Pin: parts.PinOf(route), Request: &kvpb.Request{Call: &kvpb.Request_SetGate{SetGate: r}}, Deadline: deadline,
		Respond: respond, Moved: func(*parts.Doubt) { respond(nil) },
	})
}

// meetGate handles the refusal of an attempt by a gate (G8). It returns nil if the request should be retried.
func (f *flight) meetGate(g *kvpb.Gate) *kvpb.ErrorDetail {
	d := f.dispatcher
	if d.guard == nil {
		return nil
	}
	obsolete, refusal := d.guard.JudgeGate(g)
	if obsolete {
		d.openGate(f.attempts.Route, g)
	}
	return refusal
}

// OpenIfObsolete opens a gate in the background, if the access policy no longer needs it.
func (d *Dispatcher) OpenIfObsolete(g *kvpb.Gate) {
	if d.guard == nil {
		return
	}
	if obsolete, _ := d.guard.JudgeGate(g); obsolete {
		for _, route := range RoutesOfGate(d.cache.Table(), g) {
			d.openGate(route, g)
		}
	}
}

func (d *Dispatcher) openGate(route *routes.Route, g *kvpb.Gate) {
	if _, begun := d.opening.LoadOrStore(route.Shard, true); begun {
		return
	}
	open := &kvpb.Gate{Prefix: g.Prefix, Epoch: command.GateEpoch(command.GateRevision(g.Epoch), command.OpenedEpoch)}
	go d.StartGate(context.Background(), route, &kvpb.SetGateRequest{Gate: open}, time.Now().Add(gateTimeout), func(*kvpb.Response) {
		d.opening.Delete(route.Shard)
	})
}

// MarkMoved sets a moved gate in the background. The gate then keeps the decision, even if the job and the placement
// driver's data are lost together (G10).
func (d *Dispatcher) MarkMoved(g *kvpb.Gate) {
	if table := d.cache.Table(); table != nil {
		go d.StartGate(context.Background(), table.Find(g.Prefix), &kvpb.SetGateRequest{Gate: g}, time.Now().Add(gateTimeout), func(*kvpb.Response) {})
	}
}

// freshAfterSpread turns a stale read into a linearizable one if a follower might answer it from half a copy (G2).
func (d *Dispatcher) freshAfterSpread(r *kvpb.Request) *kvpb.Request {
	get, page := r.GetGet(), r.GetScanPage()
	switch {
	case d.guard == nil:
	case get.GetStale() != nil && d.guard.MayMissCopy(get.Key, get.Stale):
		r = proto.CloneOf(r)
		r.GetGet().Stale = nil
	case page.GetStale() != nil && d.guard.MayMissCopy(page.Start, page.Stale):
		r = proto.CloneOf(r)
		r.GetScanPage().Stale = nil
	}
	return r
}
