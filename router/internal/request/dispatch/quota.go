package dispatch

import (
	"context"
	"time"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/tenant/guard"
	"github.com/miruvor/miruvor/shard/request"
)

// A write may have to wait until the usage of its quota has been counted, or until keys have been evicted. It must
// not block the goroutine that starts it, which may be the reader of a stream. So the write takes an admission slot
// and waits on a goroutine of its own.
//
// Admission counts it as a waiting request. Waiting requests leave an eighth of the slots free, so the eviction that
// they wait for can still run.

// authorize checks the permissions and quotas of a flight, and reserves quota for the data that it may add. A write
// that is resent after an attempt with an unknown outcome reserves nothing. It has to reach the store, because only
// the response can tell whether the write took effect.
func (f *flight) authorize(wait *guard.Wait) *kvpb.ErrorDetail {
	denied := f.caller.AuthorizePart(f.name, f.req, guard.Part{Wait: wait})
	if denied == nil && f.attempts.Writes() && f.attempts.Doubt == nil {
		f.reservation, denied = f.caller.ReserveFor(f.name, f.req, wait)
	}
	return denied
}

// beginQuotaWait continues an admitted flight whose check has returned guard.ErrMustWait.
func (f *flight) beginQuotaWait() {
	if busy := f.dispatcher.admission.beginWait(f.ctx, f.attempts.Doubt != nil); busy != nil {
		f.fail(busy)
		return
	}
	f.waiting = true
	go f.awaitQuota() // the flight now belongs to another goroutine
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
		next(denied)
	}()
}
