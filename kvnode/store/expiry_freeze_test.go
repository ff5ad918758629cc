package store

import (
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/keyspace"
	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/internal/work"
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

// scopedFreezeCall begins a user's freeze of the keys with the prefixes.
func scopedFreezeCall(id uint64, user string, prefixes ...string) *kvpb.Request {
	var ranges []keyspace.Range
	for _, prefix := range prefixes {
		ranges = append(ranges, keyspace.WithPrefix([]byte(prefix)))
	}
	call := freezeCall(id, prefixes[0], beginFreeze)
	call.GetSetFreeze().Scope = []byte(command.NewFreezeScope(user, ranges))
	return call
}

func TestAFreezeHoldsBackOnlyItsRanges(t *testing.T) {
	x := newRigAt(t, level.FreezeScopes, 1)
	version := x.must(putFor("report/1", "v", 500)).GetPut().Version
	x.must(putFor("billing/lock", "v", 500))
	x.must(scopedFreezeCall(ownFreeze, "ann", "report/"))
	x.pass(time.Second)

	if x.must(getCall("billing/lock")).GetGet().Found || len(x.must(keysPage("a", "c")).GetScanPage().Records) > 0 {
		t.Error("a key outside the freeze has not expired")
	}
	x.must(putFor("billing/lock", "v", 500))
	for _, call := range []*kvpb.Request{getCall("report/1"), putCall("report/1", "new")} {
		p := x.send(call)
		d := x.wantRefusal(p, kvpb.Reason_REASON_BUSY, "holds back the expiry")
		if p.Waited.GetCause() != kvpb.Wait_CAUSE_FREEZE || p.Waited.UserSum != work.Sum([]byte("ann")) || d.FreezeId != 0 {
			t.Errorf("%v gets %v", call, p.Response)
		}
	}
	if x.must(scopedFreezeCall(otherFreeze, "bob", "report/1")).GetSetFreeze().InForce ||
		!x.must(scopedFreezeCall(otherFreeze, "bob", "billing/")).GetSetFreeze().InForce {
		t.Error("only freezes that overlap should exclude each other")
	}
	if !x.must(frozen(asTxn(ifUnchanged("report/1", version, puts("result"))))).GetTxn().Succeeded {
		t.Error("the job has not committed")
	}
}

func TestAFreezeBringsBackNoKeyOutsideItsRanges(t *testing.T) {
	x := newRigAt(t, level.FreezeScopes, 1)
	version := x.must(putFor("billing/lock", "v", 500)).GetPut().Version
	x.must(scopedFreezeCall(ownFreeze, "ann", "report/"))
	x.nowMs += 500 // without a tick, so the key is not reaped
	for _, call := range []*kvpb.Request{getCall("billing/lock"), fetchCall("billing/lock")} {
		x.wantFrozen(frozen(call))
	}
	if x.must(frozen(asTxn(ifUnchanged("billing/lock", version, puts("w"))))).GetTxn().Succeeded {
		t.Error("the job has relied on the key")
	}
}

// Each freeze has an ID of its own, as if it came from another router.
func TestFreezesWithoutAPauseHoldBackOthersOnlyForTheirShare(t *testing.T) {
	const steps, step = 240, 500 * time.Millisecond
	for name, c := range map[string]struct{ waits, claims bool }{
		"a request waits": {waits: true}, "writers wait in routers": {claims: true}, "nothing waits": {},
	} {
		t.Run(name, func(t *testing.T) {
			x, id, frozenSteps, reported := newRigAt(t, level.FreezeScopes, 1), uint64(0), 0, false
			for n := range uint64(steps) {
				if id == 0 {
					x.must(putFor("report/1", "v", 1))
					if p := x.send(scopedFreezeCall(n+1, "ann", "report/")); p.GetError() == nil {
						id = n + 1
					} else if x.wantRefusal(p, kvpb.Reason_REASON_QUOTA_EXCEEDED, "share").RetryAfterMs == 0 {
						t.Fatal("the refusal does not say how long to wait")
					}
				}
				x.pass(step)
				if id == 0 {
					continue
				}
				frozenSteps++
				if c.waits {
					x.wantFrozen(getCall("report/1"))
				}
				next := freezeCall(id, "report/1", renewFreeze)
				next.GetSetFreeze().ClaimsKeys = c.claims
				if frozenSteps%8 == 0 {
					r := x.handle().reportFreeze()
					reported = r.GetUser() == "ann" && r.HeldOthers == (c.waits || c.claims)
					next.GetSetFreeze().Step, id = endFreeze, 0
				}
				x.must(next)
			}
			least, most := steps/5, steps/3
			if !c.waits && !c.claims {
				least, most = steps, steps
			}
			if frozenSteps < least || frozenSteps > most || !reported {
				t.Errorf("frozen for %d of %d steps; reported: %t", frozenSteps, steps, reported)
			}
			x.must(scopedFreezeCall(steps+1, "bob", "billing/"))
		})
	}
}

func TestAFreezeSparesOnlyItsRangesFromEviction(t *testing.T) {
	x := newCacheRig(t, "a", "b")
	x.handle().propose(&fsm.Proposal{Command: command.Command{Kind: command.RaiseLevel, Number: int64(level.FreezeScopes)}, Done: func(*fsm.Proposal) {}})
	x.workers[0].touch(x.handle())
	x.pass(time.Second)
	x.must(scopedFreezeCall(ownFreeze, "ann", inCache("a")))
	x.must(evictCall(0))
	x.wantKeys("a")
}

func TestBelowTheLevelOfScopesAFreezeCoversItsNamespace(t *testing.T) {
	x := newRigAt(t, level.FreezeScopes-1, 1)
	x.must(putFor("billing/lock", "v", 500))
	x.must(scopedFreezeCall(ownFreeze, "ann", "report/"))
	x.pass(time.Second)
	x.wantFrozen(getCall("billing/lock"))
}
