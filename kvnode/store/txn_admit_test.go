package store

import (
	"strings"
	"testing"
	"time"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/shard/command"
)

func TestOnlyPrepareAndDecideNeedATimeLimitNearTheLeadersClock(t *testing.T) {
	x := newTxnRig(t)
	for i, limit := range []uint64{x.nowMs, x.nowMs + command.MaxTxnAhead + 1} {
		a := x.attempt(uint16(i + 1))
		prepare, decide := prepareCall(a, puts("k")), decideCall(a, puts("k"))
		a.LimitMs = limit
		for _, call := range []*kvpb.Request{prepare, decide} {
			if d := x.wantRefusal(x.send(call), kvpb.Reason_REASON_CLOCK_SKEW, "time limit"); d.NowMs != x.nowMs {
				t.Errorf("it tells the time %d", d.NowMs)
			}
		}
		for _, call := range []*kvpb.Request{abortCall(a), finishCall(a, false), forgetCall(a)} {
			x.must(call)
		}
	}
}

func TestAStepOrFetchOutsideTheShardsHashesIsRefused(t *testing.T) {
	x := newTxnRig(t)
	x.handle().row.Range = &metapb.HashRange{First: homeHash + 1, Last: homeHash + 1}
	a := x.attempt(1)
	for _, call := range []*kvpb.Request{abortCall(a), finishCall(a, true), forgetCall(a), prepareCall(a, puts("k")), fetchCall("k")} {
		x.wantRefusal(x.send(call), kvpb.Reason_REASON_EPOCH_STALE, "outside the hash range")
	}
	a.Home++
	x.must(abortCall(a))
}

func TestPartsTakeAQuarterOfTheBudgetForRequests(t *testing.T) {
	x := newTxnRig(t, func(c *Config) { c.MaxInFlightBytes = 1 << 20 })
	large, txn := x.attempt(1), puts("large")
	txn.ThenOps[0].GetWrite().GetPut().Value = make([]byte, 300<<10)
	x.must(prepareCall(large, txn))
	x.wantRefusal(x.send(prepareCall(x.attempt(2), puts("k"))), reasonBusy, "open transactions take")
	x.must(putCall("k", "v"))
	x.must(finishCall(large, false))
	if bytes := x.partBytes.Load(); bytes != 0 {
		t.Errorf("no parts take %d bytes", bytes)
	}
	x.prepare(3, "k")
}

func TestTheStepsThatEndATransactionPassEveryBound(t *testing.T) {
	for name, fill := range map[string]func(*txnRig){
		"the store's requests": func(x *txnRig) { x.waits(putCall("k", "v")); x.config.MaxInFlightBytes = x.inFlight.Load() },
		"the shard's requests": func(x *txnRig) { x.waits(putCall("k", "v")); x.config.MaxShardBytes = x.inFlight.Load() },
		"a low disk":           func(x *txnRig) { x.diskLow.Store(true) },
		"a stalled disk":       func(x *txnRig) { x.stalledTicks.Store(1) },
		"the log's memory":     func(x *txnRig) { x.workers[0].logs.overLimit = true },
	} {
		t.Run(name, func(t *testing.T) {
			x := newTxnRig(t)
			a := x.prepare(1, "k")
			fill(x)
			refused := []*pendingCall{x.submit(putCall("other", "v")), x.submit(prepareCall(x.attempt(2), puts("other")))}
			passed := []*pendingCall{x.submit(abortCall(a)), x.submit(finishCall(a, false)), x.submit(forgetCall(a))}
			x.settle()
			reason := reasonBusy
			if x.diskLow.Load() {
				reason = reasonFull
			}
			for _, p := range refused {
				x.wantRefusal(p, reason, "")
			}
			for i, p := range passed {
				if p.Response == nil || p.GetError() != nil {
					t.Errorf("step %d: %v", i, p.Response)
				}
			}
			if x.reserved.Load() != 0 || x.inFlight.Load() != 0 {
				t.Errorf("%d reserved and %d bytes in all stay counted", x.reserved.Load(), x.inFlight.Load())
			}
		})
	}
}

func TestTheStepsThatPassBoundsHaveOneOfTheirOwn(t *testing.T) {
	x := newTxnRig(t, func(c *Config) { c.MaxInFlightBytes = 1 })
	queued := 0
	for x.submit(finishCall(x.attempt(1), false)).Response == nil {
		queued++
		if queued > maxReservedBytes/requestOverhead {
			t.Fatalf("%d steps are queued", queued)
		}
	}
	if x.settle(); queued < 1000 {
		t.Errorf("only %d steps were queued", queued)
	}
	x.must(finishCall(x.attempt(1), false))
}

func TestAPartThatOnlyDeletesPassesALowDisk(t *testing.T) {
	x := newTxnRig(t)
	x.diskLow.Store(true)
	deletion := &kvpb.Write{Is: &kvpb.Write_Delete{Delete: &kvpb.DeleteRequest{Key: []byte("k")}}}
	txn := &kvpb.TxnRequest{ThenOps: []*kvpb.TxnOp{{Is: &kvpb.TxnOp_Write{Write: deletion}}}}
	a := x.attempt(1)
	x.must(prepareCall(a, txn))
	x.must(finishCall(a, true))
	x.must(decideCall(x.attempt(2), txn))
}

func TestALeaderStaysAwakeAndListsOldTransactionsUntilTheyEnd(t *testing.T) {
	x := newTxnRig(t)
	part, commit := x.prepare(1, "k"), x.attempt(2)
	x.must(decideCall(commit, puts("home")))
	x.must(abortCall(x.attempt(3)))
	if got := x.must(openTxnsCall()).GetOpenTxns(); len(got.Txns) != 2 || got.Parts != 1 || got.Commits != 1 {
		t.Errorf("on request it lists %v", got)
	}
	if x.pass(2900 * time.Millisecond); len(x.lists) > 0 {
		t.Fatalf("it lists young transactions: %v", x.lists)
	}
	if x.pass(2 * time.Second); len(x.lists) != 2 || len(x.lists[0].Txns) != 2 || x.lists[0].Txns[0].Shard != 1 {
		t.Fatalf("in two seconds it lists %v", x.lists)
	}
	if r := x.Report()[0].Txns; r.Open != 1 || r.Decisions != 1 || r.OldestAgeMs != 4900 || r.OldestHome != homeHash || r.OpenBytes == 0 {
		t.Errorf("it reports %v", r)
	}
	if got := x.txnTotals(); got != (txnTotals{parts: 1, decisions: 1, oldestSeconds: 4.9}) {
		t.Errorf("the gauges are %+v", got)
	}

	x.must(finishCall(part, false))
	if x.pass(2 * time.Second); x.driver.Quiesced(1) {
		t.Error("it quiesces with a decision to commit")
	}
	x.must(forgetCall(commit))
	x.lists = nil
	if x.pass(2 * time.Second); !x.driver.Quiesced(1) || len(x.lists) > 0 || x.Report()[0].Txns != nil {
		t.Errorf("at the end: quiesced %v, lists %v, report %v", x.driver.Quiesced(1), x.lists, x.Report()[0].Txns)
	}
}

func TestListsReachEveryOldTransactionAlthoughTheOldestStay(t *testing.T) {
	const parts = 300
	x := newTxnRig(t)
	for i := range uint16(parts) {
		x.submit(prepareCall(x.attempt(i+1), puts(strings.Repeat("k", int(i+1)))))
	}
	x.settle()
	x.pass(4 * time.Second)
	listed := map[string]bool{}
	for _, list := range x.lists {
		if len(list.Txns) > 256 {
			t.Errorf("a list has %d transactions", len(list.Txns))
		}
		for _, txn := range list.Txns {
			listed[string(txn.Attempt.Id)] = true
		}
	}
	if len(listed) != parts {
		t.Errorf("%d lists have %d of %d transactions", len(x.lists), len(listed), parts)
	}
}
