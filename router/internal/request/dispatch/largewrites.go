package dispatch

import (
	"github.com/miruvor/miruvor/internal/budget"
	"github.com/miruvor/miruvor/proto/kvpb"
)

func (f *flight) isLargeWrite() bool { return f.attempts.Writes() && f.bytes > budget.FreeBytes }

// attemptWithRoom sends the request's first attempt. A large write first waits for room, because the total size of
// large writes in flight is limited.
func (f *flight) attemptWithRoom() {
	if f.isLargeWrite() {
		f.attemptInWindow(f.bytes)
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
		if leave := d.largeWrites.Enter(f.ctx, f.tenant, bytes, stores, f.deadline); leave != nil {
			f.holdRoom(leave)
		} else if f.ctx.Err() == nil {
			f.fail(d.admission.reject(causeLargeWrites, largeRetryMS,
				"the write has %d KiB, and waited too long behind other large writes: send fewer at once, or allow more time", bytes>>10))
			return
		}
		f.attempt()
	}()
}

// holdRoom keeps a write counted towards the router's limit on the bytes of large writes in flight. When the write
// ends, the given function is called to release its bytes.
//
// The bytes are released early if the write backs off because its shard is unavailable. They stay counted if the
// store is merely busy, so that the store does not get even more large writes.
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
