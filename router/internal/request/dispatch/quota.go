package dispatch

import (
	"context"
	"time"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/tenant/guard"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/request"
)

// A write may have to wait until its quota's usage has been measured, or until keys have been evicted. It waits on a
// goroutine of its own, because the goroutine that starts it may be reading a stream and must not block.
//
// Meanwhile the write counts towards the router's limit on requests in flight. Waiting requests may fill only 7/8 of
// that limit, so there is still room for the eviction requests that they are waiting for.

// authorize checks the request's permissions and quotas, and reserves quota for the data that it may add.
//
// Nothing is reserved for a resent write that may already have taken effect. Only the store can tell that write's
// outcome, so a failed reservation must not stop it.
func (f *flight) authorize(wait *guard.Wait) *kvpb.ErrorDetail {
	if denied := f.caller.CheckAdmitted(); denied != nil {
		return denied
	}
	denied := f.caller.AuthorizePart(f.name, f.req, guard.Part{Wait: wait})
	if denied == nil && f.attempts.Writes() && f.attempts.Doubt == nil {
		f.reservation, denied = f.caller.ReserveFor(f.name, f.req, wait)
	}
	return denied
}

// correctReservation counts what only the response shows. An etcd's command has reserved the most that its puts can copy. The
// store reports what it has written beyond the command's own bytes, unless it has answered a retry from the session.
func (f *flight) correctReservation(r *kvpb.Response) {
	f.reservation.AddDeliveries(f.req, r)
	if w := f.req.GetGeneric(); w.GetOp() == uint32(command.Etcd) && r.GetError() == nil && f.attempts.Doubt == nil {
		f.reservation.Correct(uint64(len(w.Value) + f.cost.createdBytes))
	}
}

// beginQuotaWait handles a write whose quota check has returned guard.ErrMustWait. It waits on a new goroutine. If too
// many requests are waiting already, it fails instead.
func (f *flight) beginQuotaWait() {
	if busy := f.dispatcher.admission.beginWait(f.ctx, f.attempts.Doubt != nil); busy != nil {
		f.fail(busy)
		return
	}
	f.waiting = true
	f.beginWait(kvpb.Wait_CAUSE_QUOTA)
	go f.awaitQuota() // the new goroutine owns f from here on
}

func (f *flight) awaitQuota() {
	if denied := f.authorize(&guard.Wait{Arrived: f.began, Context: f.ctx, Deadline: f.deadline}); denied != nil {
		f.fail(denied)
		return
	}
	f.attemptAfterClaims()
}

// authorizeBatch checks the permissions and quotas of a whole batch. It passes the refusal or nil to the callback,
// possibly on another goroutine.
func (d *Dispatcher) authorizeBatch(ctx context.Context, req *kvpb.Request, deadline time.Time, next func(*kvpb.ErrorDetail)) {
	caller, name := guard.From(ctx), request.Name(req)
	if denied := caller.AuthorizePart(name, req, guard.Part{Wait: guard.NoWait}); denied != guard.ErrMustWait {
		next(denied)
		return
	}
	ops, _ := request.Parts(req)
	memory := req.SizeVT() + ops*opBytes
	if busy := d.admission.acquire(memory, false); busy != nil {
		next(busy)
		return
	}
	if busy := d.admission.beginWait(ctx, false); busy != nil {
		d.admission.release(memory)
		next(busy)
		return
	}
	wait := &guard.Wait{Arrived: time.Now(), Context: ctx, Deadline: deadline}
	go func() {
		denied := caller.AuthorizePart(name, req, guard.Part{Wait: wait})
		d.admission.endWait(ctx)
		d.admission.release(memory)
		d.keepSlowWait(ctx, req, time.Since(wait.Arrived), denied)
		next(denied)
	}()
}
