package dispatch

import (
	"github.com/miruvor/miruvor/internal/budget"
	"github.com/miruvor/miruvor/proto/kvpb"
)

func (f *flight) isLargeWrite() bool { return f.attempts.Writes() && f.bytes > budget.FreeBytes }

// attemptWithRoom sends the request's first attempt. A large write first waits for room, because the total size of
// large writes in flight is limited.
func (f *flight) attemptWithRoom() {
	bytes := f.bytes + f.permit.createdBytes()
	if f.attempts.Writes() && bytes > budget.FreeBytes {
		f.attemptInWindow(bytes)
		return
	}
	f.attempt()
}

func (f *flight) attemptInWindow(bytes int64) {
	d := f.dispatcher
	stores := 0
	if table := d.cache.Table(); table != nil {
		stores = len(table.Addrs())
	}
	if leave := d.largeWrites.TryEnter(bytes, stores); leave != nil {
		f.holdRoom(leave)
		f.attempt()
		return
	}
	go func() { // the new goroutine owns f from here on
		if leave := d.largeWrites.Enter(f.ctx, bytes, stores, f.deadline); leave != nil {
			f.holdRoom(leave)
		} else if f.ctx.Err() == nil {
			f.fail(d.admission.reject(causeLargeWrites, largeRetryMS,
				"the write has %d KiB, and waited too long behind other large writes: send fewer at once, or allow more time", bytes>>10))
			return
		}
		f.attempt()
	}()
}

// holdRoom arranges for "leave" to be called, which frees a write's room in the limit on large writes in flight. The
// room is freed when the write ends, or when it backs off because its shard is unavailable.
//
// If the write backs off because its store is busy, it keeps its room. Otherwise the busy store would get even more
// large writes.
func (f *flight) holdRoom(leave func()) {
	if f.txn != nil {
		f.txn.leaveWindow = leave
	}
	respond := f.respond
	f.respond = func(r *kvpb.Response) {
		leave()
		respond(r)
	}
	f.releaseMemory = func() {
		if f.attempts.LastErr.GetReason() != kvpb.Reason_REASON_BUSY {
			leave()
		}
	}
}
