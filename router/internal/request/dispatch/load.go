package dispatch

import (
	"context"
	"time"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/loadpb"
	"github.com/miruvor/miruvor/router/internal/tenant/guard"
	"github.com/miruvor/miruvor/router/internal/tenant/load"
	"github.com/miruvor/miruvor/shard/request"
)

// sample adds a finished request to the router's load statistics. Only a sample of all requests is recorded, and the
// caller has already selected this one with Recorder.Pick.
func (f *flight) sample(pick load.Pick, r *kvpb.Response) {
	if namesRecords(f.caller) {
		return
	}
	q := load.Request{Request: f.req, Response: r}
	if f.attempts.Route != nil {
		q.Shard = f.attempts.Route.Shard
	}
	if f.txn != nil && f.txn.result.Shards > 1 {
		q.Routes = f.dispatcher.cache.Table()
	}
	f.dispatcher.recorder.Add(pick, f.caller, q)
}

// namesRecords reports whether a caller's requests have the records of its protocol in place of its keys. The listener then
// records the whole call.
func namesRecords(c *guard.Caller) bool { return c.Protocol().Records != nil }

// keepSlow saves a slow request in the router's load statistics. It leaves out the error message, which may quote
// keys.
func (f *flight) keepSlow(r *kvpb.Response, s stages) {
	slow := &loadpb.SlowRequest{
		Call: request.CallOf(f.name).Shown, Outcome: outcomeOf(r.GetError()), Attempts: uint32(f.attempts.Count), Store: uint64(f.attempts.Store),
		TookUs: s.total.Microseconds(), RouterUs: s.router.Microseconds(), WireUs: s.wire.Microseconds(), StoreUs: s.store.Microseconds(),
	}
	if f.attempts.Route != nil {
		slow.Shard = uint64(f.attempts.Route.Shard)
	}
	f.dispatcher.addSlow(f.ctx, f.req, slow)
}

// keepSlowWait saves a batch that has waited long for its quota. Its flights begin only after that wait.
func (d *Dispatcher) keepSlowWait(ctx context.Context, req *kvpb.Request, waited time.Duration, denied *kvpb.ErrorDetail) {
	if d.slow.isSlow(stages{total: waited}) {
		us := waited.Microseconds()
		d.addSlow(ctx, req, &loadpb.SlowRequest{Call: request.CallOf(request.Name(req)).Shown, Outcome: outcomeOf(denied), TookUs: us, RouterUs: us})
	}
}

func (d *Dispatcher) addSlow(ctx context.Context, req *kvpb.Request, slow *loadpb.SlowRequest) {
	if part := load.SlowPartOf(ctx); part != nil {
		part.Store(slow)
		return
	}
	if caller := guard.From(ctx); !namesRecords(caller) {
		d.recorder.AddSlow(caller, request.Key(req), slow)
	}
}
