package dispatch

import (
	"context"
	"math/rand/v2"
	"time"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/tenant/guard"
	"github.com/miruvor/miruvor/router/routing/retry"
	"github.com/miruvor/miruvor/shard/request"
)

// StartWait sends a Wait request, which the key's leader answers once the key's version differs from the given
// version (C19). An absent key has version zero. The callback is called exactly once and must not block. The response
// says "not changed" after waitTime, or as soon as ctx ends.
//
// A Wait does not count towards the limit on requests in flight, and is neither timed nor logged as slow. Its memory
// is charged to the user in ctx, in the budget admission.keyWaits. StartWait checks no permissions, because one Wait
// serves all users that wait for the key. Their blocking commands are checked each time they are retried.
func (d *Dispatcher) StartWait(ctx context.Context, key []byte, seen uint64, respond func(*kvpb.Response)) {
	owner, bytes := guard.From(ctx).Owner(), waitBytes+len(key)
	if !d.admission.keyWaits.TryAcquire(owner, bytes) {
		respond(kvpb.ErrorResponse(d.admission.reject(causeKeyWaits, largeRetryMS,
			"blocked commands wait for as many keys as this router can hold: use fewer keys, or more routers")))
		return
	}
	id := rand.Uint64()
	keepWaiting := context.AfterFunc(ctx, func() {
		respond(&kvpb.Response{Answer: &kvpb.Response_Wait{Wait: &kvpb.WaitResponse{}}})
		d.launchWait(context.Background(), &kvpb.WaitRequest{Key: key, Id: id, Cancel: true}, cancelTimeout, func(*kvpb.Response) {})
	})
	wait := &kvpb.WaitRequest{Key: key, Id: id, Version: seen, WaitMs: uint32(waitTime.Milliseconds())}
	d.launchWait(ctx, wait, waitTimeout, func(r *kvpb.Response) {
		d.admission.keyWaits.Release(owner, bytes)
		if keepWaiting() {
			respond(r)
		}
	})
}

func (d *Dispatcher) launchWait(ctx context.Context, wait *kvpb.WaitRequest, timeout time.Duration, respond func(*kvpb.Response)) {
	ctx, now := guard.Trusted(ctx), time.Now()
	req := &kvpb.Request{Call: &kvpb.Request_Wait{Wait: wait}}
	f := &flight{
		dispatcher: d, ctx: ctx, req: req, deadline: now.Add(timeout), respond: respond,
		name: request.Name(req), caller: guard.From(ctx), began: now, attempts: retry.Attempts{Kind: retry.KeyWait},
	}
	f.begin()
	f.attempt()
}
