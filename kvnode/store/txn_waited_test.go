package store

import (
	"testing"
	"time"

	"github.com/miruvor/miruvor/proto/kvpb"
)

func TestAResponseNamesTheLockThatItHasWaitedFor(t *testing.T) {
	x := newTxnRig(t)
	a := x.prepare(1, "count")
	waiters := []*pendingCall{x.waits(getCall("count")), x.waits(putCall("count", "v"))}
	if key := x.handle().reportTxns().Key; string(key) != "count" {
		t.Errorf("the report names %q", key)
	}
	x.must(finishCall(a, true))
	for _, p := range waiters {
		if w := p.GetWaited(); w.GetCause() != kvpb.Wait_CAUSE_LOCK || string(w.Key) != "count" {
			t.Errorf("got %v", p.Response)
		}
	}
}

func TestAWaitForALockEndsBeforeItsDeadline(t *testing.T) {
	x := newTxnRig(t)
	x.prepare(1, "count")
	tick := x.config.TickEvery
	x.config.LockWait = time.Hour
	call := putCall("count", "v")
	call.TimeoutMs = uint32(4 * tick.Milliseconds())
	p := x.waits(call)
	x.pass(3 * tick)
	x.wantRefusal(p, kvpb.Reason_REASON_BUSY, "holds a key")
	if string(p.Waited.GetKey()) != "count" {
		t.Errorf("it has waited for %v", p.Waited)
	}
}
