package store

import (
	"testing"
	"time"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/collection"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/fsm"
)

const (
	ownFreeze, otherFreeze = 7, 8
	beginFreeze            = kvpb.FreezeStep_FREEZE_STEP_BEGIN
	renewFreeze            = kvpb.FreezeStep_FREEZE_STEP_RENEW
	endFreeze              = kvpb.FreezeStep_FREEZE_STEP_END
)

func frozen(call *kvpb.Request) *kvpb.Request {
	call.FreezeId = ownFreeze
	return call
}

func freezeCall(id uint64, key string, step kvpb.FreezeStep) *kvpb.Request {
	return &kvpb.Request{FreezeId: id, Call: &kvpb.Request_SetFreeze{SetFreeze: &kvpb.SetFreezeRequest{Key: []byte(key), Step: step}}}
}

func (x *txnRig) freeze(id uint64, key string, step kvpb.FreezeStep) (inForce bool) {
	x.t.Helper()
	return x.must(freezeCall(id, key, step)).GetSetFreeze().InForce
}

func (x *txnRig) wantFrozen(call *kvpb.Request) {
	x.t.Helper()
	x.wantRefusal(x.send(call), kvpb.Reason_REASON_BUSY, "holds back the expiry")
}

// newFrozenRig has frozen the root a second ago. The key "k" and a field of "h" are overdue, and "gone" has expired before.
// The result is the version of "k".
func newFrozenRig(t *testing.T) (*txnRig, uint64) {
	x := newTxnRig(t)
	x.must(fillCall("h", 100, "a"))
	x.must(expireFirstField("h"))
	x.must(putFor("gone", "v", 1))
	x.must(putFor("live", "v", 1_000_000))
	x.must(putFor(inCache("k"), "v", 500))
	version := x.must(putFor("k", "v", 500)).GetPut().Version
	x.nowMs++
	if !x.freeze(ownFreeze, "k", beginFreeze) {
		t.Fatal("the freeze has not begun")
	}
	x.pass(time.Second)
	return x, version
}

func ifUnchanged(key string, version uint64, txn *kvpb.TxnRequest) *kvpb.TxnRequest {
	txn.Compare = append(txn.Compare, &kvpb.Compare{Key: []byte(key), Condition: &kvpb.Condition{Is: &kvpb.Condition_Version{Version: version}}})
	return txn
}

func asTxn(txn *kvpb.TxnRequest) *kvpb.Request {
	return &kvpb.Request{Call: &kvpb.Request_Txn{Txn: txn}}
}

func keysPage(start, end string) *kvpb.Request {
	call := pageCall(start, end)
	call.GetScanPage().KeysOnly = true
	return call
}

func TestOnlyItsJobSeesWhatAFreezeHoldsBack(t *testing.T) {
	x, version := newFrozenRig(t)
	inRange := &kvpb.LargeTxnRequest{Txn: puts("w"), Ranges: []*kvpb.RangeCompare{{First: []byte("j"), Last: []byte("l")}}}
	for _, call := range []*kvpb.Request{
		getCall("k"), staleGetCall("k"), unconfirmedGetCall("k"), fetchCall("live", "k"), keysPage("k", "l"), keysPage("h", "i"),
		opCall("h", collection.HLen), fetchNodesCall("h", 1, nil, 0), putCall("k", "new"), asTxn(gets("k")), asTxn(ifUnchanged("k", version, puts("k"))),
		prepareCall(x.attempt(1), gets("k")), decideCall(x.attempt(2), gets("k")),
		{Call: &kvpb.Request_LargeTxn{LargeTxn: inRange}},
		snapshotOfA.first(snapshotTake),
	} {
		x.wantFrozen(call)
	}
	if page := x.must(mergedCall(keysPage("k", "l").GetScanPage(), 2)).GetScanPage(); len(page.LeftOut) != 2 {
		t.Errorf("a merged page has %v", page)
	}
	for key, found := range map[string]bool{"live": true, "gone": false, "absent": false, inCache("k"): false} {
		if got := x.must(getCall(key)).GetGet(); got.Found != found {
			t.Errorf("%s: %v", key, got)
		}
		x.must(putCall(key, "new"))
	}

	if got := x.must(frozen(getCall("k"))).GetGet(); got.TtlMs != 499 || !x.must(frozen(fetchCall("k"))).GetFetch().Records[0].Found {
		t.Errorf("the job reads %v", got)
	}
	if n := replyIn(t, x.must(frozen(opCall("h", collection.HLen)))).Int; n != 100 || len(x.must(frozen(keysPage("k", "l"))).GetScanPage().Records) != 1 {
		t.Errorf("the job finds %d fields, or its page lacks the key", n)
	}
	if !x.must(frozen(asTxn(ifUnchanged("k", version, &kvpb.TxnRequest{})))).GetTxn().Succeeded {
		t.Error("the job's comparison fails")
	}

	x.freeze(ownFreeze, "k", endFreeze)
	x.pass(time.Second)
	if due := x.handle().nextDue.Load(); due <= x.nowMs || x.must(getCall("k")).GetGet().Found {
		t.Errorf("the key has outlived the freeze, or is not reaped: the next expiry is at %d", due)
	}
}

func TestAFreezeEndsWithoutItsRouterAndNeverReturns(t *testing.T) {
	x, version := newFrozenRig(t)
	if x.freeze(otherFreeze, "live", beginFreeze) || !x.freeze(otherFreeze+1, inCache("k"), beginFreeze) {
		t.Error("each namespace should have one freeze")
	}
	x.freeze(otherFreeze, "live", endFreeze)
	x.wantFrozen(getCall("k"))
	x.pass(command.FreezeLeaseMs*time.Millisecond + time.Second)
	if x.handle().appliedFreezes() != "" || x.freeze(ownFreeze, "k", renewFreeze) {
		t.Fatal("an idle shard has kept a freeze, or a renewal has brought it back")
	}
	x.freeze(ownFreeze, "k", beginFreeze) // a late duplicate
	if x.must(frozen(asTxn(ifUnchanged("k", version, puts("k"))))).GetTxn().Succeeded {
		t.Error("a late commit has relied on an expired key")
	}
	seconds := 0
	for ; x.freeze(ownFreeze, "k", renewFreeze) && seconds < 100; seconds++ {
		x.pass(time.Second)
	}
	if seconds != command.MaxFreezeMs/1000 {
		t.Errorf("renewals have kept a freeze for %d s", seconds)
	}
}

func TestAPartKeepsItsFrozenTimeAndHoldsBackTheExpiryItself(t *testing.T) {
	x, version := newFrozenRig(t)
	a, txn := x.attempt(1), ifUnchanged("k", version, &kvpb.TxnRequest{})
	txn.ThenOps = append(puts("w").ThenOps, gets("k").ThenOps...)
	if x.must(frozen(prepareCall(a, txn))).GetTxnPrepare().ThenBranch == nil {
		t.Fatal("the comparison fails")
	}
	x.freeze(ownFreeze, "k", endFreeze)
	read := x.waits(getCall("k"))
	x.must(finishCall(a, true))
	if read.Response == nil || read.GetGet().Found || !x.must(getCall("w")).GetGet().Found {
		t.Errorf("after the commit, the read gets %v", read.Response)
	}
}

func TestAFreezeBringsBackNoKeyOfAnotherNamespace(t *testing.T) {
	x := newTxnRig(t)
	version := x.must(putFor(inCache("k"), "v", 500)).GetPut().Version
	x.freeze(ownFreeze, "k", beginFreeze)
	x.nowMs += 500 // without a tick, so the key is not reaped
	if x.must(frozen(asTxn(ifUnchanged(inCache("k"), version, &kvpb.TxnRequest{})))).GetTxn().Succeeded || x.must(frozen(getCall(inCache("k")))).GetGet().Found {
		t.Error("the job sees the key")
	}
}

func TestAFrozenCommitShortensNoTTLThatBeganLater(t *testing.T) {
	x, _ := newFrozenRig(t)
	expiryMs := x.must(putFor("n", "1", 5000)).GetPut().ExpiryMs
	increment := &kvpb.Request{Call: &kvpb.Request_Increment{Increment: &kvpb.IncrementRequest{Key: []byte("n"), Delta: 1}}}
	if got := x.must(frozen(increment)).GetIncrement(); got.Value != 2 || x.must(getCall("n")).GetGet().ExpiryMs != expiryMs {
		t.Errorf("the key expires at %d instead of %d", x.must(getCall("n")).GetGet().ExpiryMs, expiryMs)
	}
}

func TestAFreezeStopsRemovalsThatWereUnderWay(t *testing.T) {
	x := newCacheRig(t, "a", "b")
	x.must(fillCall(inCache("h"), 100, "a"))
	x.must(expireFirstField(inCache("h")))
	x.freeze(ownFreeze, inCache("a"), beginFreeze)
	x.pass(time.Second)
	before := x.handle().version.Load()
	x.must(evictCall(0))
	x.evictDirectly(inCache("a"), x.must(getCall(inCache("a"))).GetGet().Version)
	reap := command.Command{Kind: command.Batch, Writes: []command.Command{fsm.Reap([]byte(inCache("h")), before)}}
	x.handle().propose(&fsm.Proposal{Command: reap, Done: func(*fsm.Proposal) {}})
	x.workers[0].touch(x.handle())
	x.pass(time.Second)
	if n := x.handle().version.Load() - before; n != 0 {
		t.Errorf("%d removals", n)
	}
	x.freeze(ownFreeze, inCache("a"), endFreeze)
	x.must(evictCall(0))
	x.wantKeys()
}
