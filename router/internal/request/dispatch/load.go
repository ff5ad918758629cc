package dispatch

import (
	"context"
	"time"

	"github.com/miruvor/miruvor/internal/work"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/loadpb"
	"github.com/miruvor/miruvor/router/internal/tenant/guard"
	"github.com/miruvor/miruvor/router/internal/tenant/load"
	"github.com/miruvor/miruvor/shard/request"
)

// tally passes the extra work of a request to the listener that records the whole call, if there is one. The steps of a
// transaction do that for themselves.
func (f *flight) tally() {
	if f.cost.work > 0 && f.txn == nil {
		work.TallyOf(f.ctx).Add(work.Units(f.cost.work))
	}
}

// sample may add a finished request to the router's load statistics.
func (f *flight) sample(r *kvpb.Response) {
	d := f.dispatcher
	pick, ok := d.recorder.Pick(int(f.keys), work.Units(f.cost.work))
	if !ok || namesRecords(f.caller) || work.TallyOf(f.ctx) != nil {
		return
	}
	q := load.Request{Request: f.req, Response: r, Refused: f.attempts.Route == nil}
	if f.txn != nil && f.txn.result.Shards > 1 {
		q.ShardOf = d.shardOf
	} else if !q.Refused {
		q.Shard = f.attempts.Route.Shard
	}
	d.recorder.Add(pick, f.caller, q)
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
		Waited: load.WaitOf(f.dispatcher.guard, f.longestWait()),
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
		d.addSlow(ctx, req, &loadpb.SlowRequest{
			Call: request.CallOf(request.Name(req)).Shown, Outcome: outcomeOf(denied), TookUs: us, RouterUs: us,
			Waited: &loadpb.Wait{Cause: kvpb.Wait_CAUSE_QUOTA, TookUs: us},
		})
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
