package dispatch

import (
	"context"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/session"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/routing/parts"
	"github.com/miruvor/miruvor/router/routing/transact"
)

// Pinned is a request that is tied to one shard, such as the request for a page of a scan. It was built for that
// shard's hash range, so the dispatcher cannot reroute it if the shard splits.
type Pinned struct {
	Pin      parts.Pin
	Request  *kvpb.Request
	Deadline time.Time
	// First, if not zero, is the store that a stale read tries first.
	First ident.StoreID
	// RouterWrite holds the sequence number by which shards deduplicate the write, if the client has no session of
	// its own. Get it from Dispatcher.BeginWrite.
	RouterWrite *session.Write
	// Doubt is set when writes are resent after a split, and an earlier attempt may already have taken effect. Use
	// the value that was passed to the earlier request's Moved callback.
	Doubt *parts.Doubt

	// The request ends with exactly one call, of either Respond or Moved. Neither may block.
	//
	// Moved is called if the shard no longer exists, for example after a split. The caller must then build requests
	// for the new shards. The argument of Moved is nil unless the request may already have taken effect.
	Respond func(*kvpb.Response)
	Moved   func(*parts.Doubt)
}

// BeginWrite returns a sequence number by which shards recognize retries of a write. Use it if the write takes
// several requests, and the client has supplied no session of its own. Call End on the result after the last request.
func (d *Dispatcher) BeginWrite() *session.Write { return d.session.Begin() }

// StartPinned sends a request to one particular shard. Unlike Start, it does not reroute the request if the shard
// splits, but calls p.Moved.
func (d *Dispatcher) StartPinned(ctx context.Context, p Pinned) {
	pin, respond, moved := p.Pin, p.Respond, p.Moved
	f := &flight{dispatcher: d, ctx: ctx, req: p.Request, pin: &pin, deadline: p.Deadline, freezeID: transact.FreezeOf(ctx)}
	f.attempts.First = p.First
	switch {
	case p.Doubt != nil:
		f.req = &kvpb.Request{Call: p.Request.Call, Session: p.Doubt.Session}
		// An earlier attempt may have taken effect, and p.Doubt.Err is the error that says so. Give this request its
		// own copy, because requests to several shards may share p.Doubt.
		f.attempts.Doubt = proto.CloneOf(p.Doubt.Err)
	case p.RouterWrite != nil:
		f.routerWrite = p.RouterWrite.Fork()
	}
	f.respond = func(r *kvpb.Response) {
		if r == nil {
			moved(f.doubt())
			return
		}
		respond(r)
	}
	d.launch(f)
}

// move finishes a request that is pinned to a shard that no longer exists, for example after a split. No failure is
// recorded in the metrics, because the sender will make new requests to the new shards.
func (f *flight) move() {
	if f.routerWrite != nil {
		f.routerWrite.End()
	}
	f.dispatcher.release(f)
	f.unreserve()
	f.respond(nil)
}

func (f *flight) doubt() *parts.Doubt {
	if f.attempts.Doubt == nil {
		return nil
	}
	return &parts.Doubt{Err: f.attempts.Doubt, Session: f.session()}
}
