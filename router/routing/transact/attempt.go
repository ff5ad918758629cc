package transact

import (
	"slices"
	"time"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/routing/parts"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/partition"
	"github.com/miruvor/miruvor/shard/write"
)

// attempt is one run of the commit protocol over several shards (X2), under one ID. The home is the shard that
// decides whether the attempt commits.
//
//	preparing ──all prepared──> deciding ──the home's decision──> finishing
//	    │                        │    └─no response─> asking ──decision──^
//	    └─a part is refused──────┴─refused: no effect────────────────────^
//
// The parts in the other shards are committed only by a decision of the home. They are dropped by such a decision, or
// if no TxnDecide can reach the home's log, because none was sent or each try was refused. In any other case the
// parts stay prepared, even if the router has to give up. A Resolver ends them later.
type attempt struct {
	id       *kvpb.TxnAttempt
	division *write.Division
	home     parts.Pin
	others   []participant
	stage    stage
	// thenBytes and elseBytes are the sizes of the values that the prepared parts return for each branch.
	thenBytes, elseBytes int

	// decide is the TxnDecide request. If its outcome is unknown, the field ask is the latest TxnAbort request, whose
	// response shows that outcome.
	decide, ask *Step
	askAt       time.Time // when to send the next TxnAbort, if a.ask is nil
	lastAsk     bool      // lastAsk is set if the client already has its result. A failed TxnAbort is then not repeated.
	// decision is the home shard's decision. It is nil if the router drops the prepared parts without a decision.
	decision *kvpb.TxnDecision
	// background is set if nothing waits for the responses to TxnFinish. Stores then need not sync just to send them
	// (X22).
	background bool
}

// participant is the transaction's part in a shard other than the home shard, which decides on the commit.
type participant struct {
	*write.Part
	prepare, finish *Step
}

type stage uint8

const (
	preparing stage = iota
	deciding
	asking
	finishing
)

func (t *Txn) beginAttempt() phase {
	division := write.Divide(t.wide(), func(h partition.Hash) ident.ShardID { return t.table.FindHash(h).Shard })
	t.result.Shards = len(division.Parts)
	for _, p := range division.Parts {
		if t.doubt == nil && t.coordinator.isUnavailable(p.Shard, t.now) {
			t.unavailable(p.Shard)
			return nil
		}
	}
	t.result.Attempts++
	t.result.LockedRead = !t.writes()
	home := division.Parts[0]
	a := &attempt{
		id: t.coordinator.newAttempt(home.Hash, t.now), division: division,
		home: parts.PinOf(t.table.Shard(home.Shard)), others: make([]participant, len(division.Parts)-1),
	}
	for i, p := range division.Parts[1:] {
		prepare := &Step{Request: p.Prepare(a.id), Pin: parts.PinOf(t.table.Shard(p.Shard)), Deadline: t.stepDeadline(), NoWait: true}
		a.others[i] = participant{Part: p, prepare: t.send(prepare)}
	}
	return a
}

func (a *attempt) advance(t *Txn) bool {
	if a.stage == preparing {
		a.awaitPrepares(t)
	}
	if a.stage == deciding && a.decide.ended {
		a.handleDecide(t)
	}
	if a.stage == asking && !a.askHome(t) {
		return true
	}
	return a.stage == finishing && a.finish(t)
}

// awaitPrepares sends TxnDecide once all parts are prepared. If any TxnPrepare fails, it aborts the attempt at once,
// so that the transaction holds no lock while it waits to retry.
func (a *attempt) awaitPrepares(t *Txn) {
	prepared := 0
	for _, p := range a.others {
		switch {
		case p.prepare.succeeded():
			a.accept(p)
			prepared++
		case p.prepare.ended:
			a.abort(t, p.prepare)
			return
		}
	}
	if prepared < len(a.others) {
		return
	}
	decide := a.division.Decide(a.id)
	decide.Session = t.session
	a.decide = t.send(&Step{Request: decide, Pin: a.home, Deadline: t.stepDeadline(), NoWait: true})
	a.stage = deciding
}

// accept records a participant's response to TxnPrepare. It does nothing if the response is already recorded.
func (a *attempt) accept(p participant) {
	if p.Prepared != nil {
		return
	}
	p.Prepared = p.prepare.response.GetTxnPrepare()
	if p.Message.Batch {
		a.thenBytes = omitValues(p.Prepared.ThenBranch, a.thenBytes)
		return
	}
	a.thenBytes = limitValues(p.Prepared.ThenBranch, a.thenBytes)
	a.elseBytes = limitValues(p.Prepared.ElseBranch, a.elseBytes)
}

// limitValues adds the size of the values that one shard has returned for a branch to the given sum, and returns the
// total. If the total exceeds command.MaxTxnReturned, the values are dropped, because the home shard will refuse that
// branch anyway. So the router's memory does not grow with the number of shards.
func limitValues(b *kvpb.TxnBranch, sum int) int {
	for _, r := range b.GetResults() {
		sum += len(r.Previous.GetValue())
	}
	if b != nil && sum > command.MaxTxnReturned {
		b.Applied = false
		b.TooLarge = true
		b.Results = nil
	}
	return sum
}

// omitValues is like limitValues, but for an atomic batch. A batch is still applied if its previous values exceed the
// limit; the response omits those that do not fit.
func omitValues(b *kvpb.TxnBranch, sum int) int {
	for _, r := range b.GetResults() {
		sum += len(r.Previous.GetValue())
		if sum > command.MaxTxnReturned {
			r.Previous.OmitValue()
		}
	}
	return sum
}

func (a *attempt) handleDecide(t *Txn) {
	switch {
	case a.decide.succeeded():
		a.handleDecision(t, a.decide.response.GetTxnDecide())
	case a.decide.hadNoEffect(), !t.writes(): // without writes, a commit and an abort have the same effect
		a.abort(t, a.decide)
	default:
		a.stage = asking
	}
}

// askHome resolves a TxnDecide whose outcome is unknown. It sends TxnAbort to the home shard until that shard reports
// its decision (X10). It returns false if it gives up.
func (a *attempt) askHome(t *Txn) bool {
	switch ask := a.ask; {
	case ask == nil:
	case !ask.ended:
		return true
	case ask.succeeded():
		a.handleDecision(t, ask.response.GetTxnAbort())
		return true
	case a.lastAsk, !mayPass(ask.err):
		t.fail(a.unknown())
		return false
	default:
		a.ask = nil
		a.askAt = t.now.Add(t.nextPause())
	}
	if t.isLate() || !a.askAt.Before(t.call.Deadline) {
		t.fail(a.unknown())
		a.lastAsk = true
	}
	if !a.lastAsk && t.now.Before(a.askAt) {
		t.work.WakeAt = a.askAt
		return true
	}
	a.ask = t.send(&Step{Request: write.Abort(a.id, t.session), Hash: partition.Hash(a.id.Home), Deadline: t.stepDeadline()})
	return true
}

// unknown returns the error for a TxnDecide whose outcome the router could not learn.
func (a *attempt) unknown() *kvpb.ErrorDetail {
	cause := a.decide.err
	d := kvpb.Detail(cause.Reason, "%s; the transaction has taken effect as a whole or not at all: read its keys to find out", cause.Message)
	if d.Kind == kvpb.Kind_KIND_REFUSED {
		d.Kind = kvpb.Kind_KIND_UNKNOWN
		d.Reason = kvpb.Reason_REASON_DEADLINE_PASSED
	}
	d.Shard = uint64(a.home.Shard)
	d.Store = cause.Store
	return d
}

// handleDecision acts on the home shard's decision to commit or abort this attempt.
func (a *attempt) handleDecision(t *Txn, got *kvpb.TxnDecision) {
	a.decision = got
	a.stage = finishing
	switch {
	case got.Outcome != nil, got.Committed && t.writes():
		if !a.awaitsVersions(t) {
			t.answer(a.division.Response(got))
			a.background = t.call.Request.SizeVT()+a.thenBytes+a.elseBytes <= maxBackgroundBytes
		}
	case !t.writes() && (got.Committed || got.SessionExpired):
		t.retry(kvpb.Detail(kvpb.Reason_REASON_DEADLINE, "the response of shard %v was lost, and no time is left to read again", a.home.Shard))
	case got.SessionExpired && a.ask == nil && a.decide.FirstTry:
		t.restamp(a.division.Response(got).GetError(), got.NowMs)
	case got.SessionExpired:
		t.answer(a.division.Response(got))
	case got.Lock != nil:
		a.noteLock(t, got.Lock)
		t.conflict(got.Lock)
	case a.ask != nil:
		a.abort(t, a.decide)
	default:
		t.coordinator.syncClock(a.id, got.NowMs, t.now)
		t.retry(kvpb.Detail(kvpb.Reason_REASON_BUSY, "the transaction held its locks for too long, and was aborted; nothing was written: try again"))
	}
}

// awaitsVersions reports whether the client's result must wait for the responses to TxnFinish, which carry the
// versions of the writes.
func (a *attempt) awaitsVersions(t *Txn) bool {
	if !a.decision.Committed || t.call.NoVersions || t.call.Quiet {
		return false
	}
	return slices.ContainsFunc(a.others, func(p participant) bool {
		ops := p.Message.Txn.ThenOps
		if a.decision.ElseBranch {
			ops = p.Message.Txn.ElseOps
		}
		return slices.ContainsFunc(ops, func(op *kvpb.TxnOp) bool { return op.GetGet() == nil })
	})
}

// abort ends an attempt that cannot commit because a step has failed, and decides whether to make another attempt.
func (a *attempt) abort(t *Txn, failed *Step) {
	a.stage = finishing
	switch d := failed.err; {
	case failed.moved: // the shard was replaced; the retry uses the new routes
	case d.Lock != nil:
		t.conflict(d.Lock)
	case t.lacksTransactions(d):
		t.coordinator.markUnavailable(failed.Pin.Shard, t.now)
		t.unavailable(failed.Pin.Shard)
	case d.Reason == kvpb.Reason_REASON_CLOCK_SKEW:
		wrongLimit := t.coordinator.syncClock(a.id, d.NowMs, t.now)
		if !wrongLimit && failed.Request.Session != nil {
			t.restamp(d, d.NowMs)
			return
		}
		t.retry(d)
	case mayPass(d) && !d.IsShed():
		t.retry(asRefusal(d))
	default:
		t.fail(d)
	}
}

func (a *attempt) noteLock(t *Txn, lock *kvpb.TxnLock) {
	if t.coordinator.IsAbandoned(lock) {
		t.work.Resolve = append(t.work.Resolve, lock)
	}
}

// finish sends TxnFinish to each part that may be prepared, and reports whether all these requests have ended. The
// next attempt must wait for them, or it would run into this attempt's locks.
func (a *attempt) finish(t *Txn) bool {
	ended := true
	for i := range a.others {
		p := &a.others[i]
		if p.finish == nil && p.prepare.ended && !p.prepare.hadNoEffect() {
			p.finish = t.send(&Step{Request: write.Finish(a.id, p.Hash, a.decision), Hash: p.Hash, Deadline: t.stepDeadline()})
			p.finish.Request.GetTxnFinish().Background = a.background
		}
		if !p.prepare.ended || p.finish != nil && !p.finish.ended {
			ended = false
		}
	}
	if ended {
		a.end(t)
	}
	return ended
}

// end runs once every TxnFinish has ended. If the client's result was waiting for the versions of the writes, end
// sets that result now. Parts that could not be finished are left to a Resolver.
func (a *attempt) end(t *Txn) {
	finished := true
	for _, p := range a.others {
		switch {
		case p.finish == nil:
			a.noteLock(t, p.prepare.err.GetLock())
		case p.finish.succeeded():
			p.Finished = p.finish.response.GetTxnFinish()
		case p.finish.Deadline.Equal(t.call.Deadline): // The client's deadline cut the TxnFinish short, so send it again.
			finished = false
			t.send(&Step{Request: p.finish.Request, Hash: p.Hash, Deadline: t.limit()})
		default:
			finished = false
		}
	}
	if !a.decision.GetCommitted() {
		return
	}
	// The home shard must keep its decision until every other shard of the transaction has applied that decision
	// (X8).
	if finished {
		t.work.Forget = a.id
	}
	if !t.answered && t.writes() {
		t.answer(a.division.Response(a.decision))
	}
}
