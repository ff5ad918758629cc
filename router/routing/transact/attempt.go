package transact

import (
	"cmp"
	"slices"
	"time"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/routing/parts"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/partition"
	"github.com/miruvor/miruvor/shard/write"
)

// attempt is one run of the commit protocol over several shards (X2), under one ID. One shard, the home, decides
// whether the attempt commits. Each other shard first prepares its part.
//
//	preparing ──all prepared──> deciding ──the home's decision──> finishing
//	    │                        │    └─no response─> asking ──decision──^
//	    └─a part is refused──────┴─refused: no effect────────────────────^
//
// The router commits the parts only if the home has decided to commit. It drops them if the home has decided to
// abort, or if the commit request (TxnDecide) was never sent or always refused. If the outcome stays unknown, the
// parts stay prepared, and a Resolver completes them later.
type attempt struct {
	id       *kvpb.TxnAttempt
	division *write.Division
	home     parts.Pin
	stage    stage
	// forward is sent beside the TxnPrepare requests if the attempt moves the home, and is nil once it has succeeded.
	forward *forward
	// others have been sent their TxnPrepare. Only a wide attempt has any that are unsent.
	others, unsent []participant
	// thenBytes and elseBytes are the total sizes of the values in the TxnPrepare responses, for the transaction's
	// "then" and "else" branches.
	thenBytes, elseBytes int

	// Both requests go to the home. "decide" is the TxnDecide request, which asks for the commit.
	//
	// "ask" is the latest TxnAbort request, which is sent if the outcome of TxnDecide is unknown. TxnAbort cannot
	// undo a commit, so its response reveals the final outcome.
	decide, ask *Step
	// If the router does not know whether the transaction has committed, it asks the shard that makes this decision.
	// askAt is when to ask again after a failed request.
	askAt time.Time
	// lastAsk is set if time runs out before the router knows whether the transaction has committed. The client then
	// gets "outcome unknown", and the router makes one last request to learn the outcome.
	lastAsk bool
	// "decision" is the home's answer. It stays nil if the router aborts without such an answer.
	decision *kvpb.TxnDecision
	// "background" is true if the transaction is small and no client waits for the TxnFinish requests, which pass the
	// commit decision to the shards. A store must sync its disk before it answers such a request. In the background
	// case, it waits for a sync that happens anyway, instead of starting an extra one (X22).
	background bool
}

// participant tracks one shard's progress in a two-phase commit. Each shard of the transaction is a participant,
// except the shard that makes the commit decision.
type participant struct {
	*write.Part
	prepare, finish *Step
	// bytes is the size of the part if the attempt is wide.
	bytes int
}

type stage uint8

const (
	preparing stage = iota
	deciding
	asking
	finishing
)

func (t *Txn) beginAttempt() phase {
	t.widenForRanges()
	division := t.divide()
	t.result.Shards = len(division.Parts)
	for _, p := range division.Parts {
		part, d := t.forShard(p.Message.Txn)
		if d != nil {
			t.fail(d)
			return nil
		}
		p.Message.Txn = part
	}
	forward := t.placeHome(division)
	if !t.takeTurn(division) {
		return nil
	}
	if forward != nil {
		forward.send(t)
	}
	t.result.Attempts++
	t.result.LockedRead = !t.writes() && !t.hasRanges
	home := division.Parts[0]
	a := &attempt{
		id: t.coordinator.newAttempt(home.Hash, t.wideParts, t.now), division: division, forward: forward,
		home: parts.PinOf(t.table.Shard(home.Shard)), unsent: make([]participant, len(division.Parts)-1),
	}
	for i, p := range division.Parts[1:] {
		prepare := &Step{Request: p.Prepare(a.id), Pin: parts.PinOf(t.table.Shard(p.Shard)), Deadline: t.stepDeadline(), NoWait: true}
		a.unsent[i] = participant{Part: p, prepare: prepare}
		if t.wideParts {
			a.unsent[i].bytes = p.Message.SizeVT()
		}
	}
	a.others = a.unsent[:0]
	a.sendPrepares(t, 0)
	return a
}

// sendPrepares sends further parts, given the size of the unanswered ones.
func (a *attempt) sendPrepares(t *Txn, preparingBytes int) {
	for ; len(a.unsent) > 0 && preparingBytes < maxPreparingBytes; a.unsent = a.unsent[1:] {
		p := a.unsent[0]
		t.send(p.prepare)
		a.others = append(a.others, p)
		preparingBytes += p.bytes
	}
}

func (t *Txn) divide() *write.Division {
	var everyShard []partition.Hash
	if t.hasRanges && Hashes(t.call.Request) == partition.Whole {
		for _, route := range t.table.Routes() {
			everyShard = append(everyShard, route.Range.First)
		}
	}
	division := write.Divide(t.large(), func(h partition.Hash) ident.ShardID { return t.table.FindHash(h).Shard }, everyShard...)
	t.beganUs = cmp.Or(t.beganUs, t.coordinator.storesUs(t.now))
	// Most transactions commit at once, and need no turn (X40).
	if t.hasRanges || t.result.Attempts > 0 {
		for _, p := range division.Parts {
			p.Message.BeganUs = t.beganUs
		}
	}
	return division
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

// awaitPrepares asks for the commit decision (TxnDecide) once every participating shard has prepared the transaction.
// If any shard fails to prepare, it aborts the attempt at once, so that the transaction holds no lock while it waits
// to retry.
func (a *attempt) awaitPrepares(t *Txn) {
	prepared, preparingBytes := 0, 0
	for _, p := range a.others {
		switch {
		case p.prepare.succeeded():
			a.accept(p)
			prepared++
		case p.prepare.ended:
			a.abort(t, p.prepare)
			return
		default:
			preparingBytes += p.bytes
		}
	}
	a.sendPrepares(t, preparingBytes)
	if !a.awaitForward(t) || prepared < len(a.others) {
		return
	}
	decide := a.division.Decide(a.id)
	decide.Session = t.session
	a.decide = t.send(&Step{Request: decide, Pin: a.home, Deadline: t.stepDeadline(), NoWait: true})
	a.stage = deciding
}

// accept saves one shard's response to TxnPrepare, and enforces the size limit on the returned values. A second call
// for the same shard does nothing.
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

// limitValues bounds the memory for the values that a transaction returns from all its shards. b holds one shard's
// results for the "then" or "else" branch. "sum" is the size of the values so far, and the result is the new sum.
// Above command.MaxTxnReturned, b's results are dropped, because the branch would be refused as too large anyway.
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

// An atomic batch can return the previous values of its keys, up to command.MaxTxnReturned bytes in all. Values
// beyond that limit are omitted, but the batch is still applied. omitValues enforces the limit on b, the results from
// one shard. "sum" is the size of the values so far, and the function returns the new sum.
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
	// Abort if the commit request has certainly had no effect. A read-only transaction aborts even if the outcome is
	// unknown, because its commit would have changed nothing.
	case a.decide.hadNoEffect(), !t.writes():
		a.abort(t, a.decide)
	default:
		a.stage = asking
	}
}

// askHome finds out whether the attempt has committed, after the request to commit has ended with an unknown outcome
// (X10). It sends TxnAbort to the home. The home reports its decision if it has made one, and otherwise aborts the
// attempt.
//
// askHome retries a failed TxnAbort. After a permanent error, or when time has run out, it gives up and returns
// false.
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

// unknown returns the error for the client if the router has asked a shard to commit the transaction, but could not
// learn the outcome.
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

func (a *attempt) handleDecision(t *Txn, got *kvpb.TxnDecision) {
	a.decision = got
	a.stage = finishing
	switch {
	case t.followForward(a.division, got):
		t.retry(kvpb.Detail(kvpb.Reason_REASON_BUSY, "an earlier try has moved the transaction to another shard; this one wrote nothing: try again"))
	case got.Outcome != nil, got.Committed && t.writes():
		t.leaveLines()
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
		t.noteLock(got.Lock)
		t.conflict(got.Lock)
	case a.ask != nil:
		a.abort(t, a.decide)
	default:
		t.coordinator.syncClock(a.id, got.NowMs, t.now)
		t.retry(kvpb.Detail(kvpb.Reason_REASON_BUSY, "the transaction held its locks for too long, and was aborted; nothing was written: try again"))
	}
}

// awaitsVersions reports whether the client's result must wait until all shards have applied the commit (TxnFinish).
// It must wait if the client needs the versions of the writes, which only the shards' responses supply.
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

// finish sends TxnFinish to each shard that may have prepared the transaction, and reports whether all these requests
// have ended. The next attempt must wait until then, or it would run into this attempt's locks.
func (a *attempt) finish(t *Txn) bool {
	ended := true
	for i := range a.others {
		p := &a.others[i]
		if p.finish == nil && p.prepare.ended && !p.prepare.hadNoEffect() {
			p.finish = t.send(&Step{Request: write.Finish(a.id, p.Hash, a.decision), Hash: p.Hash, Deadline: t.stepDeadline()})
			p.finish.Request.GetTxnFinish().Background = a.background
		}
		if !p.prepare.ended || (p.finish != nil && !p.finish.ended) {
			ended = false
		}
	}
	if ended {
		a.end(t)
	}
	return ended
}

// end completes the attempt after the TxnFinish requests. Their responses carry the versions of the writes. If the
// client is waiting for those versions, end sets the client's result. If a TxnFinish has failed, that shard keeps its
// locks until a Resolver cleans them up.
func (a *attempt) end(t *Txn) {
	finished := true
	for _, p := range a.others {
		switch {
		case p.finish == nil:
			t.noteLock(p.prepare.err.GetLock())
		case p.finish.succeeded():
			p.Finished = p.finish.response.GetTxnFinish()
		// If the client's deadline has cut the TxnFinish request short, send it again with a new deadline.
		case p.finish.Deadline.Equal(t.call.Deadline):
			finished = false
			t.send(&Step{Request: p.finish.Request, Hash: p.Hash, Deadline: t.limit()})
		default:
			finished = false
		}
	}
	if !a.decision.GetCommitted() {
		return
	}
	// The deciding shard must store the commit decision until all other shards have applied it (X8). If they all
	// have, tell the caller that the decision can be deleted.
	if finished {
		t.work.Forget = a.id
	}
	if !t.answered && t.writes() {
		t.answer(a.division.Response(a.decision))
	}
}
