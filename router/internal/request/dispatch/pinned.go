package dispatch

import (
	"context"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/miruvor/miruvor/internal/session"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/routing/parts"
)

// Pinned is one shard's part of a call, such as a page of a scan. It makes sense only for the range
// that the shard had when the call was divided, so it does not follow a split by itself.
type Pinned struct {
	Pin      parts.Pin
	Request  *kvpb.Request
	Deadline time.Time
	// RouterWrite numbers a write whose client has no session. It comes from BeginWrite.
	RouterWrite *session.Write
	// Doubt is set if these writes were sent before, with an unknown outcome. It is the value that was passed to the
	// callback Moved of that earlier request.
	Doubt *parts.Doubt

	// Exactly one of the callbacks Respond and Moved is called, once, and must not block. Moved means that the shard
	// has been replaced, as by a split, so the caller must divide its request again. The argument of Moved is nil
	// unless an attempt may have taken effect.
	Respond func(*kvpb.Response)
	Moved   func(*parts.Doubt)
}

// BeginWrite assigns a sequence number in the router's session to a write that has several parts. The caller must
// call End on the result after the last part.
func (d *Dispatcher) BeginWrite() *session.Write { return d.session.Begin() }

// StartPinned is like Start, but sends one shard's part of a call, and does not reroute it if the shard splits.
func (d *Dispatcher) StartPinned(ctx context.Context, p Pinned) {
	pin, respond, moved := p.Pin, p.Respond, p.Moved
	f := &flight{dispatcher: d, ctx: ctx, req: p.Request, pin: &pin, deadline: p.Deadline}
	switch {
	case p.Doubt != nil:
		f.req = &kvpb.Request{Call: p.Request.Call, Session: p.Doubt.Session}
		f.attempts.Doubt = proto.CloneOf(p.Doubt.Err) // copied because other parts share the error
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

// move ends a flight that is pinned to a shard which has been replaced, as by a split. The metrics count no failure,
// because the caller continues the call at the new shards.
func (f *flight) move() {
	if f.routerWrite != nil {
		f.routerWrite.End()
	}
	f.returnPermit(nil)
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
