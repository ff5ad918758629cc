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

// StartWait asks a key's leader to respond as soon as the key's version differs from "seen" (C19). An absent key has
// version zero. After waitTime, or when ctx ends, the response says "not changed". The callback is called exactly
// once and must not block.
//
// The request does not count towards the limit on requests in flight, and is neither timed nor logged as slow. Its
// memory is charged to the user in ctx.
//
// StartWait checks no permissions, because one request serves all users that wait for the key. Permissions are
// checked when a blocking command, such as BLPOP, wakes up and runs again.
func (d *Dispatcher) StartWait(ctx context.Context, key []byte, seen uint64, respond func(*kvpb.Response)) {
	owner, bytes := guard.From(ctx).Sharer(), waitBytes+len(key)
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
