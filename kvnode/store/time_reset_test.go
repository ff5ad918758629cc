package store

import (
	"fmt"
	"testing"
	"time"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/fsm"
)

const yearMs = 365 * 24 * 60 * 60 * 1000

func putWithTTL(key string, ttl time.Duration) *kvpb.Request {
	return putFor(key, "value", uint64(ttl.Milliseconds()))
}

func putUntil(key string, ms uint64) *kvpb.Request {
	call := putCall(key, "value")
	call.GetPut().Expiry = &kvpb.Expiry{Is: &kvpb.Expiry_AtMs{AtMs: ms}}
	return call
}

// newRigWithoutTimeouts returns a store whose monotonic clock does not follow the jumps of its wall clock.
func newRigWithoutTimeouts(t *testing.T) *txnRig {
	return newTxnRig(t, func(c *Config) { c.Raft.Elapsed = func() uint64 { return 1 } })
}

// newRigInFuture returns a store whose clock was a year ahead during the given calls, and is right again.
func newRigInFuture(t *testing.T, during func(*txnRig)) *txnRig {
	x := newRigWithoutTimeouts(t)
	x.nowMs += yearMs
	x.must(putCall("plain", "value"))
	during(x)
	x.nowMs -= yearMs
	return x
}

func (x *txnRig) resetTime() {
	x.t.Helper()
	x.AllowTimeReset()
	x.pass(3 * time.Second)
	if ahead := x.Report()[0].TimeAheadS; ahead != 0 {
		x.t.Fatalf("the shard is still %d s ahead", ahead)
	}
}

func (x *txnRig) wantFound(key string, want bool) {
	x.t.Helper()
	if got := x.must(getCall(key)).GetGet(); got.Found != want {
		x.t.Fatalf("%s: got %v, want found=%v", key, got, want)
	}
}

func TestAShardInTheFutureIsReportedAndWaitsForTheAdministrator(t *testing.T) {
	x := newRigInFuture(t, func(*txnRig) {})
	x.pass(5 * time.Second)
	if got, want := x.Report()[0].TimeAheadS, uint64(yearMs/1000-5); got != want {
		t.Errorf("the shard is %d s ahead, want %d", got, want)
	}
	x.wantRefusal(x.send(putUntil("absolute", x.nowMs+60_000)), kvpb.Reason_REASON_BUSY, "would expire at once")

	x.resetTime()
	x.must(putUntil("absolute", x.nowMs+60_000))
	x.must(putWithTTL("relative", time.Second))
	x.prepare(1, "locked")
	x.pass(time.Second)
	x.wantFound("absolute", true)
	x.wantFound("relative", false)
}

func TestLocksFromTheFutureKeepTheirTimeToLive(t *testing.T) {
	const locks = 2*fsm.MaxReap + 1
	var futureMs uint64
	x := newRigInFuture(t, func(x *txnRig) {
		futureMs = x.nowMs
		x.must(putWithTTL("lasting", 2*time.Hour))
		for i := range locks {
			x.must(putWithTTL(fmt.Sprint("lock", i), 10*time.Second))
		}
	})
	x.AllowTimeReset()
	x.pass(time.Second)
	x.must(putUntil("later", futureMs+5000))
	x.pass(8 * time.Second)
	x.wantFound("lock0", true)
	x.pass(3 * time.Second)
	for i := range locks {
		x.wantFound(fmt.Sprint("lock", i), false)
	}
	if left := time.Duration(x.must(getCall("lasting")).GetGet().ExpiryMs-x.nowMs) * time.Millisecond; left.Round(time.Minute) != 2*time.Hour {
		t.Errorf("a TTL of two hours has %v left", left)
	}
	if got := x.must(getCall("later")).GetGet().ExpiryMs; got != futureMs+5000 {
		t.Errorf("an absolute expiry has moved from %d to %d", futureMs+5000, got)
	}
}

func TestATransactionFromTheFutureCountsAsAbandoned(t *testing.T) {
	x := newRigInFuture(t, func(x *txnRig) { x.prepare(1, "locked") })
	for _, when := range []string{"before", "after"} {
		x.lists = nil
		x.pass(x.config.AnnounceEvery)
		if len(x.lists) == 0 {
			t.Errorf("it is not announced %s the reset", when)
		}
		x.resetTime()
	}
}

func TestAReadThatOutlastsAResetShowsNothing(t *testing.T) {
	x := newRigInFuture(t, func(*txnRig) {})
	p := x.submit(getCall("plain"))
	for x.driver.Work(0) {
	}
	x.handle().time.Store(x.nowMs)
	x.driver.Read()
	x.wantRefusal(p, kvpb.Reason_REASON_NOT_LEADER, "during the read")
}

func TestAWriteThatIsProposedDuringAResetDoesNotUndoIt(t *testing.T) {
	x := newRigInFuture(t, func(*txnRig) {})
	host := &replicaHost{x.workers[0], x.handle()}
	host.Propose(command.Command{Kind: command.ResetTime, Number: int64(x.nowMs)}, func(*fsm.Proposal) {})
	x.must(putCall("plain", "newer"))
	if got := x.handle().time.Load(); got != x.nowMs {
		t.Errorf("the shard's time is %d, want %d", got, x.nowMs)
	}
}

func TestAWriteThatWasAdmittedBeforeTheClockSteppedBackIsRefused(t *testing.T) {
	x := newTxnRig(t)
	session := command.Session{Client: 1, Sequence: 1, FirstSent: x.nowMs + yearMs}
	var failure *kvpb.ErrorDetail
	host := &replicaHost{x.workers[0], x.handle()}
	host.Propose(command.Command{Kind: command.Put, Key: []byte("k"), Session: session}, func(p *fsm.Proposal) { failure = p.Failure })
	x.pass(time.Second)
	if failure.GetKind() != kvpb.Kind_KIND_REFUSED {
		t.Errorf("got %v, want a refusal", failure)
	}
}

func TestALeaderSetsBackTheWrongTTLsAndCountsThem(t *testing.T) {
	const right, wrong = 8 * fsm.MaxReap, fsm.MaxReap + 1
	x := newRigWithoutTimeouts(t)
	for i := range right {
		x.must(putWithTTL(fmt.Sprint("right", i), 25*time.Minute))
	}
	x.nowMs += 20 * 60_000
	for i := range wrong {
		x.must(putWithTTL(fmt.Sprint("wrong", i), 2*time.Hour))
	}
	x.nowMs -= 20 * 60_000
	x.resetTime()
	if r := x.Report()[0]; r.Redating.GetPending() || r.Redating.GetChanged() != wrong || r.Redating.GetLeft() != right || len(r.EarlyExpiries) > 0 {
		t.Errorf("got %v and %v, want %d changed, %d left and no early expiry", r.Redating, r.EarlyExpiries, wrong, right)
	}
}

func TestAnIdleShardReportsItsEarlyExpiriesAfterTheClocksHaveCaughtUp(t *testing.T) {
	x := newRigWithoutTimeouts(t)
	rightMs := x.nowMs
	x.must(putWithTTL("lock", time.Minute))
	x.nowMs += 5 * 60_000
	x.pass(time.Second)
	x.nowMs -= 5 * 60_000
	x.pass(2 * time.Second)
	x.nowMs += 10 * 60_000
	if r := x.Report()[0]; r.TimeAheadS != 0 || len(r.EarlyExpiries) != 1 || r.EarlyExpiries[0].RightMs != rightMs {
		t.Errorf("got %v, want one early expiry after %d", r, rightMs)
	}
}
