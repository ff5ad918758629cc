package dispatch

import (
	"time"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/loadpb"
	"github.com/miruvor/miruvor/router/internal/tenant/load"
	"github.com/miruvor/miruvor/shard/request"
)

// sample adds a finished request to the router's load statistics. Only a sample of all requests is recorded, and the
// caller has already selected this one with Recorder.Pick.
func (f *flight) sample(pick load.Pick, r *kvpb.Response) {
	q := load.Request{Request: f.req, Response: r}
	if f.attempts.Route != nil {
		q.Shard = f.attempts.Route.Shard
	}
	if f.txn != nil && f.txn.result.Shards > 1 {
		q.Routes = f.dispatcher.cache.Table()
	}
	f.dispatcher.recorder.Add(pick, f.caller, q)
}

// keepSlow saves a slow request in the router's load statistics. It leaves out the error message, which may quote
// keys.
func (f *flight) keepSlow(outcome string, s stages) {
	slow := &loadpb.SlowRequest{
		AtMs: time.Now().UnixMilli(), Call: request.CallOf(f.name).Shown, Outcome: outcome, Attempts: uint32(f.attempts.Count), Store: uint64(f.attempts.Store),
		TookUs: s.total.Microseconds(), RouterUs: s.router.Microseconds(), WireUs: s.wire.Microseconds(), StoreUs: s.store.Microseconds(),
	}
	if f.attempts.Route != nil {
		slow.Shard = uint64(f.attempts.Route.Shard)
	}
	f.dispatcher.recorder.AddSlow(f.caller, request.Key(f.req), slow)
}
