package transact_test

import (
	"slices"
	"testing"
	"time"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/routing/transact"
	"github.com/miruvor/miruvor/shard/partition"
)

const (
	prepare = "txn_prepare"
	decide  = "txn_decide"
	finish  = "txn_finish"
	abort   = "txn_abort"
	fetch   = "fetch"

	refused = kvpb.Kind_KIND_REFUSED
	unknown = kvpb.Kind_KIND_UNKNOWN
)

func (w *world) transfer() *kvpb.TxnRequest { return then(add(w.a, -1), add(w.b, 1)) }
func (w *world) beginTransfer() *router     { return w.begin(w.transfer(), transact.Options{}) }

func TestATransferTakesThreeStepsAndLeavesNothingBehind(t *testing.T) {
	w := newWorld(t)
	r := w.beginTransfer().deliver(prepare, decide)
	if r.result != nil {
		t.Error("the result did not wait for the versions")
	}
	r.deliver(finish)
	w.expect(w.a, "-1", w.b, "1")
	if got := r.txn().Answers[1].GetWrite().GetIncrement(); got.Value != 1 || got.Version != w.shardOf(w.b).Get(w.b).Version {
		t.Errorf("the second write returned %v", got)
	}
	if _, commits := w.open(); commits != 0 || !r.done {
		t.Errorf("%d commits are left; done: %v", commits, r.done)
	}
}

func TestTheResultCanPrecedeTheVersions(t *testing.T) {
	for _, o := range []transact.Options{{NoVersions: true}, {Quiet: true}} {
		w := newWorld(t)
		r := w.begin(w.transfer(), o).deliver(prepare, decide)
		if got := r.txn(); !got.Applied || o.Quiet != (len(got.Answers) == 0) || r.done {
			t.Errorf("%+v: %v; done: %v", o, got, r.done)
		}
		r.deliver(finish).expect(w.a, "-1", w.b, "1")
	}
}

func TestOnlyASmallTransactionThatIsAnsweredEndsInTheBackground(t *testing.T) {
	for _, c := range []struct {
		noVersions bool
		valueBytes int
		want       bool
	}{{true, 1, true}, {false, 1, false}, {true, 100 << 10, false}} {
		w := newWorld(t)
		txn := &kvpb.TxnRequest{Compare: []*kvpb.Compare{ifValue(w.a, string(make([]byte, c.valueBytes)))}, ElseOps: w.transfer().ThenOps}
		r := w.begin(txn, transact.Options{NoVersions: c.noVersions}).deliver(prepare, decide)
		if got := r.take(finish).Request.GetTxnFinish().Background; got != c.want {
			t.Errorf("%+v: got %v", c, got)
		}
	}
}

func TestAFailedComparisonIsNamedAndRunsTheElseBranchEverywhere(t *testing.T) {
	w := newWorld(t)
	txn := &kvpb.TxnRequest{Compare: []*kvpb.Compare{ifValue(w.c, "x")}, ThenOps: w.transfer().ThenOps, ElseOps: []*kvpb.TxnOp{add(w.b, 5)}}
	r := w.begin(txn, transact.Options{}).run()
	if r.txn().Succeeded || r.result.Conflict == nil || *r.result.Conflict != partition.Of([]byte(w.c)) {
		t.Errorf("%+v", r.result)
	}
	w.expect(w.a, "", w.b, "5")
}

func TestARouterThatStallsBeforeTheDecisionIsAbortedAndTriesAgain(t *testing.T) {
	w := newWorld(t)
	stalled := w.beginTransfer().deliver(prepare)
	w.drive(w.coordinator.Resolve(w.lockOn(w.b))).deliver(abort, finish)
	w.expect(w.a, "", w.b, "")

	if stalled.run().txn(); stalled.result.Attempts != 2 {
		t.Errorf("%d attempts", stalled.result.Attempts)
	}
	w.expect(w.a, "-1", w.b, "1")
}

func TestARouterThatDiesAfterTheDecisionIsCompleted(t *testing.T) {
	for name, resolver := range map[string]func(*world) *transact.Resolver{
		"by a request":       func(w *world) *transact.Resolver { return w.coordinator.Resolve(w.lockOn(w.b)) },
		"by a listed part":   func(w *world) *transact.Resolver { return w.coordinator.Adopt(w.listed(w.b)) },
		"by a listed commit": func(w *world) *transact.Resolver { return w.coordinator.Adopt(w.listed(w.a)) },
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t)
			w.beginTransfer().deliver(prepare, decide)
			r := resolver(w)
			w.drive(r).run().expect(w.a, "-1", w.b, "1")
			if resolved, committed := r.Outcome(); !resolved || !committed {
				t.Errorf("resolved: %v, committed: %v", resolved, committed)
			}
		})
	}
}

func TestACommitIsNotForgottenWhileAPartMayBePrepared(t *testing.T) {
	w := newWorld(t)
	withoutFinish := func(s *transact.Step) *kvpb.Response {
		if s.Request.GetTxnFinish() != nil && s.Hash == partition.Of([]byte(w.c)) {
			return failure(kvpb.Reason_REASON_NO_QUORUM)
		}
		return w.execute(s)
	}
	r := w.begin(then(add(w.a, 1), add(w.b, 1), add(w.c, 1)), transact.Options{}).runWith(withoutFinish)
	if got := r.txn(); !got.Applied || got.Answers[2].GetWrite().GetIncrement().Version != 0 {
		t.Errorf("%v", got)
	}
	w.drive(w.coordinator.Adopt(w.listed(w.a))).runWith(withoutFinish)
	if parts, commits := w.open(); parts != 1 || commits != 1 {
		t.Fatalf("%d parts and %d commits", parts, commits)
	}
	w.drive(w.coordinator.Adopt(w.listed(w.a))).run().expect(w.a, "1", w.b, "1", w.c, "1")
	if _, commits := w.open(); commits != 0 {
		t.Error("the commit was not forgotten")
	}
}

func TestALostDecisionIsFoundAfterItWasForgottenAndTheHomeHasSplit(t *testing.T) {
	w := newWorld(t)
	r := w.beginTransfer().deliver(prepare)
	step := r.take(decide)
	w.execute(step)
	w.drive(w.coordinator.Adopt(w.listed(w.a))).run()
	w.split(w.a)
	r.machine.Moved(step, lost().GetError())
	r.next()
	if got := r.deliver(abort).run().txn(); !got.Applied || got.Answers[1].GetWrite().GetIncrement().Value != 1 || r.result.Attempts != 1 {
		t.Errorf("%+v", r.result)
	}
	w.expect(w.a, "-1", w.b, "1")
}

func TestADecideThatArrivesAfterItsAbortHasNoEffect(t *testing.T) {
	w := newWorld(t)
	r := w.beginTransfer().deliver(prepare)
	late := r.take(decide)
	r.end(late, lost())
	r.deliver(abort)
	w.execute(late)
	r.deliver(finish).expect(w.a, "", w.b, "")
	r.run().txn()
	w.execute(late)
	w.expect(w.a, "-1", w.b, "1")
}

func TestWithoutItsHomeATransactionIsUnknownAndKeepsItsLocks(t *testing.T) {
	w := newWorld(t)
	began := w.now
	r := w.beginTransfer().deliver(prepare)
	step := r.take(decide)
	w.execute(step)
	r.end(step, lost())
	r.runWith(func(s *transact.Step) *kvpb.Response {
		if r.result == nil && s.Deadline.Sub(began) > 10*time.Second {
			t.Error("a step outlasts the deadline")
		}
		w.now = s.Deadline
		return failure(kvpb.Reason_REASON_NO_QUORUM)
	})
	r.expectError(unknown, kvpb.Reason_REASON_CONNECTION_LOST)
	if slices.Contains(r.sent, finish) {
		t.Errorf("a part was ended without a decision: %v", r.sent)
	}
	w.drive(w.coordinator.Resolve(w.lockOn(w.b))).run().expect(w.a, "-1", w.b, "1")
}

func TestALostPrepareEndsAsARefusalAndIsDropped(t *testing.T) {
	w := newWorld(t)
	r := w.beginTransfer().runWith(func(s *transact.Step) *kvpb.Response {
		response := w.execute(s)
		if s.Request.GetTxnPrepare() == nil {
			return response
		}
		w.now = s.Deadline
		return failure(kvpb.Reason_REASON_DEADLINE_PASSED)
	})
	r.expectError(refused, kvpb.Reason_REASON_DEADLINE)
	w.expect(w.a, "", w.b, "")
}

func TestAClientsRetryThroughAnotherRouterGetsTheFirstResult(t *testing.T) {
	w := newWorld(t)
	call := transact.Call{Request: &kvpb.Request{Session: w.newSession(), Call: &kvpb.Request_Txn{Txn: w.transfer()}}}
	w.beginCall(call).deliver(prepare, decide) // and dies
	r := w.beginCall(call).run()
	if got := r.txn(); got.Answers[1].GetWrite().GetIncrement().Value != 1 || r.result.Conflicts == 0 {
		t.Errorf("%+v", r.result)
	}
	w.expect(w.a, "-1", w.b, "1")
}

func TestASlowFirstAttemptGetsTheRefusalThatTheRetryGot(t *testing.T) {
	w := newWorld(t)
	w.shardOf(w.b).Put(w.b, "no number")
	call := transact.Call{Request: &kvpb.Request{Session: w.newSession(), Call: &kvpb.Request_Txn{Txn: w.transfer()}}}
	slow := w.beginCall(call)
	retry := w.beginCall(call).run().txn()
	w.shardOf(w.b).Put(w.b, "5")
	if first := slow.run().txn(); retry.Applied || first.Applied || first.FailedOp != 1 {
		t.Errorf("the retry got %v, the first attempt %v", retry, first)
	}
	w.expect(w.a, "", w.b, "5")
}

func TestTransactionsThatHoldEachOthersHomeBothGoOn(t *testing.T) {
	w := newWorld(t)
	first := w.begin(then(add(w.a, 1), get(w.b)), transact.Options{}).deliver(prepare)
	second := w.begin(then(add(w.b, 1), get(w.a)), transact.Options{MaxAborts: 1}).deliver(prepare)
	first.deliver(decide)
	second.deliver(decide).run().expectError(refused, kvpb.Reason_REASON_BUSY)
	if got := second.result.Conflict; got == nil || *got != partition.Of([]byte(w.b)) {
		t.Errorf("the conflict is at %v", got)
	}
	if first.run().txn(); first.result.Conflicts != 1 {
		t.Errorf("%+v", first.result)
	}
	w.expect(w.a, "1", w.b, "")
}

func TestACanceledTransactionReleasesItsLocks(t *testing.T) {
	w := newWorld(t)
	r := w.beginTransfer().deliver(prepare)
	r.machine.(*transact.Txn).Cancel()
	r.end(r.take(decide), failure(kvpb.Reason_REASON_DEADLINE))
	r.deliver(finish).expectError(refused, kvpb.Reason_REASON_DEADLINE)
	w.expect(w.a, "", w.b, "")
}

func TestOneAttemptPaysForAWrongClock(t *testing.T) {
	const year = 365 * 24 * time.Hour
	coordinator := newWorld(t).coordinator // keeps its estimate from each step to the next
	for _, ahead := range []time.Duration{year, 0, -year, 0} {
		w := newWorld(t)
		w.coordinator, w.storesAhead = coordinator, ahead
		for _, want := range []int{2, 1} {
			if r := w.beginTransfer().run(); !r.txn().Applied || r.result.Attempts != want {
				t.Errorf("stores %v ahead: %+v", ahead, r.result)
			}
		}
	}
}

func TestOnlyTheRoutersOwnSessionIsRestamped(t *testing.T) {
	for _, own := range []bool{true, false} {
		w := newWorld(t)
		old := w.newSession()
		old.FirstSentMs -= uint64(time.Hour.Milliseconds())
		r := w.beginCall(transact.Call{Request: &kvpb.Request{Session: old, Call: &kvpb.Request_Txn{Txn: w.transfer()}}, OwnSession: own})
		r.runWith(func(s *transact.Step) *kvpb.Response {
			s.FirstTry = true
			return w.execute(s)
		})
		if applied := r.result.Response.GetTxn().GetApplied(); applied != own {
			t.Errorf("own session: %v, result %v", own, r.result.Response)
		}
		w.expect()
	}
}

// inDoubtAcrossASplit begins a transfer within one shard, which splits between its keys.
func (w *world) inDoubtAcrossASplit(applied bool) (r *router, from, to string) {
	children := halves(w.shards[0].hashes)
	from, to = keyIn(children[0]), keyIn(children[1])
	r = w.begin(then(add(from, -1), add(to, 1)), transact.Options{})
	step := r.take("large_txn")
	if applied {
		w.execute(step)
	}
	w.split(from)
	r.machine.Moved(step, lost().GetError())
	r.next()
	return r, from, to
}

func TestACommandInDoubtTakesEffectOnceAfterASplit(t *testing.T) {
	for _, applied := range []bool{true, false} {
		w := newWorld(t)
		r, from, to := w.inDoubtAcrossASplit(applied)
		if got := r.run().txn(); got.Answers[1].GetWrite().GetIncrement().Value != 1 {
			t.Errorf("applied before: %v, result %v", applied, got)
		}
		w.expect(from, "-1", to, "1")
	}
}

func TestATransactionOfOneHashTravelsAsAPlainTxn(t *testing.T) {
	w := newWorld(t)
	r := w.begin(then(add("{t}a", 1), get("{t}a"), add("{t}b", 1)), transact.Options{Quiet: true}).deliver("txn")
	if got := r.txn().Answers; len(got) != 1 || string(got[0].GetGet().GetValue()) != "1" || !r.done {
		t.Errorf("%v", got)
	}
}

func TestABatchOmitsThePreviousValuesThatDoNotFit(t *testing.T) {
	w := newWorld(t)
	putOf := func(key string, size int) *kvpb.PutRequest {
		return &kvpb.PutRequest{Key: []byte(key), Value: make([]byte, size), ReturnPrevious: true}
	}
	batch := &kvpb.BatchWriteRequest{Atomic: true}
	for _, tag := range []string{w.a, w.b, w.c} {
		for _, suffix := range "12345" {
			key := "{" + tag + "}" + string(suffix)
			w.shardOf(key).Do(&kvpb.Request{Call: &kvpb.Request_Put{Put: putOf(key, 1<<20)}})
			batch.Writes = append(batch.Writes, &kvpb.Write{Is: &kvpb.Write_Put{Put: putOf(key, 0)}})
		}
	}
	r := w.beginCall(transact.Call{Request: &kvpb.Request{Session: w.newSession(), Call: &kvpb.Request_BatchWrite{BatchWrite: batch}}}).run()
	got := r.result.Response.GetBatchWrite()
	if !got.GetApplied() {
		t.Fatalf("the batch is not applied: %v", r.result.Response.GetError())
	}
	returned := 0
	for i, a := range got.Answers {
		previous := a.GetPut().Previous
		returned += len(previous.Value)
		if previous.ValueOmitted == (len(previous.Value) == 1<<20) {
			t.Errorf("write %d returns %d bytes; omitted: %v", i, len(previous.Value), previous.ValueOmitted)
		}
	}
	if returned != 8<<20 {
		t.Errorf("%d bytes are returned", returned)
	}
}
