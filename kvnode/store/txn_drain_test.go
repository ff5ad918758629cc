package store

import (
	"testing"
	"time"

	"github.com/miruvor/miruvor/proto/kvpb"
)

// testDrain records what done was called with.
type testDrain struct {
	*drain
	results []*kvpb.ErrorDetail
}

func (x *txnRig) drain() *testDrain {
	d := &testDrain{}
	d.drain = x.workers[0].drains.begin(x.handle(), func(refusal *kvpb.ErrorDetail) { d.results = append(d.results, refusal) })
	return d
}

func (d *testDrain) succeeded() bool { return len(d.results) == 1 && d.results[0] == nil }

func TestADrainRefusesOnlyNewPartsAndWaitsForThoseInTheLog(t *testing.T) {
	x := newTxnRig(t)
	a := x.attempt(1)
	x.submit(prepareCall(a, puts("k")))
	x.driver.Work(0) // proposed, and not applied
	d := x.drain()
	x.wantRefusal(x.send(prepareCall(x.attempt(2), puts("other"))), reasonBusy, "split or a backup")
	x.must(putCall("other", "v"))
	x.must(decideCall(x.attempt(3), puts("home")))
	if len(d.results) > 0 {
		t.Fatalf("with a part: %v", d.results)
	}
	if x.must(finishCall(a, true)); !d.succeeded() {
		t.Fatalf("without a part: %v", d.results)
	}

	overlapping := x.drain()
	x.workers[0].drains.end(d.drain)
	x.wantRefusal(x.send(prepareCall(x.attempt(4), puts("k"))), reasonBusy, "split or a backup")
	x.workers[0].drains.end(overlapping.drain)
	x.prepare(5, "k")
	if !d.succeeded() || !overlapping.succeeded() {
		t.Errorf("got %v and %v", d.results, overlapping.results)
	}
}

func TestDrainsTakeAtMostOneSecondInFive(t *testing.T) {
	x := newTxnRig(t)
	a := x.prepare(1, "k")
	d := x.drain()
	if x.pass(950 * time.Millisecond); len(d.results) > 0 {
		t.Fatalf("too early: %v", d.results)
	}
	if x.pass(50 * time.Millisecond); len(d.results) != 1 || d.results[0].GetLock() == nil {
		t.Fatalf("after a second: %v", d.results)
	}
	x.must(finishCall(a, false))
	x.must(finishCall(x.prepare(2, "k"), false))
	x.pass(3950 * time.Millisecond)
	if d := x.drain(); len(d.results) != 1 || d.results[0].GetReason() != reasonBusy || d.results[0].RetryAfterMs != 50 {
		t.Errorf("during the rest: %v", d.results)
	}
	x.pass(50 * time.Millisecond)
	d = x.drain() // it is never ended
	x.pass(time.Second)
	if x.prepare(3, "k"); !d.succeeded() {
		t.Errorf("after the rest: %v", d.results)
	}
}

func TestNoDrainBeginsWhileAPartIsAbandoned(t *testing.T) {
	x := newTxnRig(t)
	x.prepare(1, "k")
	x.pass(3 * time.Second)
	if d := x.drain(); len(d.results) != 1 || d.results[0].GetLock().GetAgeMs() != 3000 {
		t.Errorf("got %v", d.results)
	}
	x.prepare(2, "other")
}
