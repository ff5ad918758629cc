package store

import (
	"bytes"
	"testing"
	"time"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard"
	"github.com/miruvor/miruvor/shard/partition"
)

const reasonBusy = kvpb.Reason_REASON_BUSY

func TestReadsWaitForAnExclusiveLockAndSeeItsWrite(t *testing.T) {
	x := newTxnRig(t)
	a := x.prepare(1, "k") // absent so far
	get, stale := x.waits(getCall("k")), x.waits(staleGetCall("k"))
	page, fetch := x.waits(pageCall("a", "l")), x.waits(fetchCall("other", "k"))
	for _, elsewhere := range []*kvpb.Request{getCall("other"), pageCall("a", "k"), pageCall("k0", ""), fetchCall("other")} {
		x.must(elsewhere)
	}
	if r := x.Report()[0].Txns; r.Waiting != 4 || r.LockWaits != 4 {
		t.Errorf("it reports %v", r)
	}

	x.must(finishCall(a, true))
	values := [][]byte{
		get.GetGet().GetValue(), stale.GetGet().GetValue(),
		page.GetScanPage().GetRecords()[0].Value, fetch.GetFetch().GetRecords()[1].Value,
	}
	for i, value := range values {
		if string(value) != "new" {
			t.Errorf("read %d got %q", i, value)
		}
	}
	if r := x.Report()[0].Txns; r.Waiting != 0 || r.Open != 0 {
		t.Errorf("afterwards it reports %v", r)
	}
}

func TestAnUnconfirmedReadWaitsForALock(t *testing.T) {
	x := newTxnRig(t)
	a := x.prepare(1, "k")
	get := x.waits(unconfirmedGetCall("k"))
	if x.must(finishCall(a, true)); string(get.GetGet().GetValue()) != "new" {
		t.Errorf("got %v", get.Response)
	}
}

func TestAReadUnderALeaseWaitsForALock(t *testing.T) {
	x := newTxnRig(t, func(c *Config) { c.Leases, c.Boottime = true, func() shard.Instant { return 1 } })
	x.must(getCall("k")) // its round starts the lease
	a := x.prepare(1, "k")
	get := x.waits(getCall("k"))
	if x.handle().txns.queues[0].requests[0].read.Lease == nil {
		t.Fatal("the read has no lease")
	}
	if x.must(finishCall(a, true)); string(get.GetGet().GetValue()) != "new" {
		t.Errorf("got %v", get.Response)
	}
}

func TestAReadPassesASharedLockUntilItsRecordExpires(t *testing.T) {
	x := newTxnRig(t)
	x.must(putFor("k", "old", 200))
	a := x.attempt(1)
	x.must(prepareCall(a, gets("k")))
	if got := x.must(getCall("k")); !got.GetGet().GetFound() {
		t.Fatalf("before its expiry: %v", got)
	}
	x.pass(300 * time.Millisecond)
	get := x.waits(getCall("k"))
	if x.must(finishCall(a, true)); get.GetGet() == nil || get.GetGet().Found {
		t.Errorf("after the release: %v", get.Response)
	}
	x.pass(200 * time.Millisecond)
	if stamp := x.must(fetchCall("k")).GetFetch(); stamp.Stamps[0] != stamp.Version || x.handle().locks.LastRemoval([]byte("k")) != stamp.Version {
		t.Errorf("the record was not reaped: %v", stamp)
	}
}

func TestAReadWaitsOnlyForThePartsThatItFound(t *testing.T) {
	x := newTxnRig(t)
	first, second := x.prepare(1, "a"), x.prepare(2, "b")
	page := x.waits(pageCall("", ""))
	x.prepare(3, "c")
	if x.must(finishCall(first, true)); page.Response != nil {
		t.Fatalf("it did not wait for the second part: %v", page.Response)
	}
	if x.must(finishCall(second, true)); len(page.GetScanPage().GetRecords()) != 2 {
		t.Errorf("got %v", page.Response)
	}
}

func TestAHeldWriteRunsOnceAfterTheReleaseAndHoldsOffNewParts(t *testing.T) {
	x := newTxnRig(t)
	a := x.prepare(1, "k")
	batch := &kvpb.BatchWriteRequest{}
	for _, key := range []string{"free", "k"} {
		batch.Writes = append(batch.Writes, &kvpb.Write{Is: &kvpb.Write_Append{Append: &kvpb.AppendRequest{Key: []byte(key), Value: []byte("+")}}})
	}
	held := x.waits(&kvpb.Request{Call: &kvpb.Request_BatchWrite{BatchWrite: batch}})
	x.wantRefusal(x.send(prepareCall(x.attempt(2), puts("free"))), reasonBusy, "earlier write")
	x.prepare(3, "unrelated")

	finish := x.submit(finishCall(a, true))
	rival := x.send(prepareCall(x.attempt(4), puts("k"))) // it would follow the release in the log
	x.wantRefusal(rival, reasonBusy, "earlier write")
	if finish.GetTxnFinish() == nil || held.GetBatchWrite() == nil {
		t.Fatalf("got %v and %v", finish.Response, held.Response)
	}
	for key, want := range map[string]string{"free": "+", "k": "new+"} {
		if got := x.must(getCall(key)).GetGet().Value; string(got) != want {
			t.Errorf("%s is %q", key, got)
		}
	}
	x.prepare(5, "k", "free")
}

func TestAWriteWaitsForEachHolderOfASharedLock(t *testing.T) {
	x := newTxnRig(t)
	first, second := x.attempt(1), x.attempt(2)
	x.must(prepareCall(first, gets("k")))
	x.must(prepareCall(second, gets("k")))
	put := x.waits(putCall("k", "v"))
	if x.must(finishCall(first, true)); put.Response != nil {
		t.Fatalf("with one holder left: %v", put.Response)
	}
	if x.must(finishCall(second, true)); !put.GetPut().GetApplied() || x.handle().txns.held != nil {
		t.Errorf("got %v, and %v stay held", put.Response, x.handle().txns.held)
	}
}

func TestAWriteGoesOnIfItsLockIsReleasedInTheSameEntry(t *testing.T) {
	x := newTxnRig(t)
	a := x.prepare(1, "k")
	put := x.submit(putCall("k", "v"))
	if x.must(finishCall(a, false)); !put.GetPut().GetApplied() {
		t.Errorf("got %v", put.Response)
	}
}

func TestAHeldRangeDeletionHoldsOffOnlyItsLockedKey(t *testing.T) {
	x := newTxnRig(t)
	x.must(putCall("k", "old"))
	a := x.prepare(1, "k")
	deletion := x.waits(&kvpb.Request{Call: &kvpb.Request_DeletePage{DeletePage: &kvpb.DeletePageRequest{Start: []byte("k"), Limit: 10}}})
	x.wantRefusal(x.send(prepareCall(x.attempt(2), puts("k"))), reasonBusy, "earlier write")
	x.must(finishCall(x.prepare(3, "z"), false))
	if x.must(finishCall(a, true)); deletion.GetDeletePage().GetDeleted() != 1 {
		t.Errorf("got %v", deletion.Response)
	}
}

func TestAfterHalfASecondARequestGetsBusyWithTheLock(t *testing.T) {
	x := newTxnRig(t)
	a := x.prepare(1, "k")
	waiting := []*pendingCall{x.waits(getCall("k")), x.waits(putCall("k", "v")), x.waits(pageCall("", ""))}
	x.pass(450 * time.Millisecond)
	if got := waiting[0].Response; got != nil {
		t.Fatalf("too early: %v", got)
	}
	x.pass(50 * time.Millisecond)
	for _, p := range waiting {
		lock := x.wantRefusal(p, reasonBusy, "").Lock
		if !bytes.Equal(lock.GetAttempt().GetId(), a.Id) || lock.Attempt.Home != homeHash || lock.Attempt.LimitMs != a.LimitMs ||
			lock.AgeMs != 500 || lock.Hash != uint32(partition.Of([]byte("k"))) {
			t.Errorf("the lock is %v", lock)
		}
	}
	x.must(finishCall(a, false))
	if got := x.must(getCall("k")); got.GetGet().Found {
		t.Errorf("the refused write has run: %v", got)
	}
	x.prepare(2, "k")
}

func TestAStepDoesNotWaitForALock(t *testing.T) {
	x := newTxnRig(t)
	x.prepare(1, "k")
	if d := x.wantRefusal(x.send(prepareCall(x.attempt(2), puts("k"))), reasonBusy, ""); d.Lock == nil {
		t.Errorf("the prepare got %v", d)
	}
	if decision := x.must(decideCall(x.attempt(3), puts("k"))).GetTxnDecide(); decision.Committed || decision.Lock == nil {
		t.Errorf("the decision is %v", decision)
	}
	if r := x.Report()[0].Txns; r.Conflicts != 2 || r.LockWaits != 0 {
		t.Errorf("it reports %v", r)
	}
}

func TestAFetchStampsPresentAndAbsentKeys(t *testing.T) {
	x := newTxnRig(t)
	version := x.must(putCall("present", "12345")).GetPut().Version
	x.must(putCall("long", "123456"))
	call := fetchCall("present", "absent", "long")
	call.GetFetch().MaxBytes = 10
	first := x.must(call).GetFetch()
	if r := first.Records; string(r[0].Value) != "12345" || r[1].Found || r[2].Value != nil || r[2].Length != 6 {
		t.Errorf("the records are %v", r)
	}
	if first.Stamps[0] != version || first.Stamps[1] > first.Version || first.Stamps[2] != first.Version {
		t.Errorf("at first: %v", first)
	}

	x.must(putCall("absent", "for a moment"))
	x.must(&kvpb.Request{Call: &kvpb.Request_Delete{Delete: &kvpb.DeleteRequest{Key: []byte("absent")}}})
	call = fetchCall("present", "absent")
	call.GetFetch().OmitValues = true
	second := x.must(call).GetFetch()
	if second.Stamps[0] != version || second.Records[0].Value != nil || second.Records[1].Found || second.Stamps[1] <= first.Version {
		t.Errorf("after a key came and went: %v", second)
	}
}

func TestAFetchThatWaitsKeepsTheVersionOfItsConfirmation(t *testing.T) {
	x := newTxnRig(t)
	version := x.must(putCall("other", "v")).GetPut().Version
	a := x.prepare(1, "k")
	fetch := x.waits(fetchCall("k"))
	x.must(finishCall(a, true))
	if got := fetch.GetFetch(); got.GetVersion() != version || got.Stamps[0] <= version {
		t.Errorf("got %v after version %d", got, version)
	}
}

func TestAFetchIsUnchangedOnlyWhileItsShardHasNoNewerWrite(t *testing.T) {
	x := newTxnRig(t)
	version := x.must(putCall("other", "v")).GetPut().Version
	again := func() *kvpb.Request {
		call := fetchCall("k")
		call.GetFetch().KnownVersion = version
		return call
	}
	if got := x.must(again()).GetFetch(); !got.Unchanged {
		t.Errorf("without a write: %v", got)
	}
	a := x.prepare(1, "k")
	fetch := x.waits(again())
	x.must(finishCall(a, true))
	if got := fetch.GetFetch(); got.GetUnchanged() || !got.Records[0].Found {
		t.Errorf("after a write that followed its confirmation: %v", got)
	}
}

func TestAFetchReportsAnExpiryOnlyOnceItIsCommitted(t *testing.T) {
	x := newTxnRig(t)
	version := x.must(putFor("k", "v", 10)).GetPut().Version
	x.nowMs += 20 // without a tick, so the record is not reaped
	got := x.must(fetchCall("k")).GetFetch()
	if got.Records[0].Found || got.Stamps[0] != version || x.handle().time.Load() != x.nowMs {
		t.Errorf("got %v, and the shard's time is %d ms behind", got, x.nowMs-x.handle().time.Load())
	}
}
