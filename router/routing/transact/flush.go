package transact

import (
	"cmp"
	"slices"
	"time"

	"github.com/miruvor/miruvor/internal/keyspace"
	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/internal/redislimit"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/routing/parts"
	"github.com/miruvor/miruvor/router/routing/routes"
	"github.com/miruvor/miruvor/shard/partition"
	"github.com/miruvor/miruvor/shard/write"
)

// Flush deletes ranges of any size as one transaction (X62). An attempt has these stages:
//
//  1. The home prepares its part. Rival flushes meet there, and so cannot each lock some of the shards.
//  2. The other shards prepare theirs.
//  3. The home decides. It does nothing else in that entry, because its keys are deleted in steps too.
//  4. Each shard gets TxnFinish until it has deleted its keys, or has dropped its part.
//
// A [Resolver] completes the attempt from any stage, as it does for a [Txn].
type Flush struct {
	machine
	ranges   []keyspace.Range
	deadline time.Time

	attempts int
	// id is nil between attempts. The next one begins at retryAt.
	id      *kvpb.TxnAttempt
	retryAt time.Time
	stage   stage
	// parts has the home's first.
	parts       []flushPart
	decide, ask *Step
	decision    *kvpb.TxnDecision
	// err says why the latest attempt has not committed, or may not have.
	err *kvpb.ErrorDetail
}

// flushPart is the share of one shard in an attempt.
type flushPart struct {
	pin             parts.Pin
	hash            partition.Hash
	txn             *kvpb.TxnRequest
	prepare, finish *Step
	// finishAt is when to repeat a TxnFinish that has failed, and finishBy when to leave that to a Resolver.
	finishAt, finishBy time.Time
}

// BeginFlush returns a Flush of ranges that are not empty. No attempt begins after the deadline, but the deletion takes as
// long as it needs.
func (c *Coordinator) BeginFlush(ranges []keyspace.Range, deadline time.Time) *Flush {
	return &Flush{machine: machine{coordinator: c}, ranges: ranges, deadline: deadline}
}

// Err returns nil if the flush has committed. It is valid once Next has returned Work.Done.
func (f *Flush) Err() *kvpb.ErrorDetail { return f.err }

// Next returns what the caller must do now.
func (f *Flush) Next(now time.Time, table *routes.Table) Work {
	f.now, f.table = now, table
	if f.id == nil {
		if now.Before(f.retryAt) {
			return Work{WakeAt: f.retryAt}
		}
		f.beginAttempt()
	}
	if f.stage == preparing {
		f.awaitPrepares()
	}
	if f.stage == deciding && f.decide.ended {
		f.handleDecide()
	}
	if f.stage == asking && f.ask.ended {
		f.handleAsk()
	}
	if f.stage != finishing || !f.finish() {
		return f.takeWork(false)
	}
	f.retryAt = now.Add(f.coordinator.pause(f.attempts))
	if f.err == nil || f.err.Kind != kvpb.Kind_KIND_REFUSED || !mayPass(f.err) || f.retryAt.After(f.deadline) {
		return f.takeWork(true)
	}
	f.id, f.work.WakeAt = nil, f.retryAt
	return f.takeWork(false)
}

// beginAttempt makes all but the first attempt wide, so that the requests which wait for it do not abort it again (X51).
func (f *Flush) beginAttempt() {
	f.parts = nil
	for _, route := range f.table.Routes() {
		p := flushPart{pin: parts.PinOf(route), txn: &kvpb.TxnRequest{}}
		for _, r := range f.ranges {
			if hashes := partition.OfKeys(r.Start, r.End); hashes == partition.Whole || route.Range.Contains(hashes.First) {
				p.hash = max(route.Range.First, hashes.First)
				p.txn.Compare = append(p.txn.Compare, &kvpb.Compare{Range: &kvpb.RangeCondition{Start: r.Start, End: r.End}})
			}
		}
		if len(p.txn.Compare) > 0 {
			f.parts = append(f.parts, p)
		}
	}
	f.id = f.coordinator.newAttempt(f.parts[0].hash, f.attempts > 0, f.now)
	f.attempts++
	f.stage, f.decision, f.err = preparing, nil, nil
	f.prepare(f.parts[:1])
}

// prepare lets its steps wait at locks. That cannot deadlock, because no other transaction does so.
func (f *Flush) prepare(some []flushPart) {
	deadline := f.now.Add(f.coordinator.limitOf(f.attempts > 1) / flushPrepareShare)
	for i := range some {
		p := &some[i]
		m := &kvpb.TxnPrepareRequest{Attempt: f.id, Part: &kvpb.TxnPart{Txn: p.txn}, Hash: uint32(p.hash), Flush: true}
		p.prepare = f.send(&Step{Request: &kvpb.Request{Call: &kvpb.Request_TxnPrepare{TxnPrepare: m}}, Pin: p.pin, Deadline: deadline, FailFast: true})
	}
}

func (f *Flush) awaitPrepares() {
	if f.inFlight > 0 {
		return
	}
	for i, p := range f.parts {
		switch {
		case p.prepare == nil:
			f.prepare(f.parts[i:])
			return
		case !p.prepare.response.GetTxnPrepare().GetHeld():
			f.abort(p.prepare)
			return
		}
	}
	m := &kvpb.TxnDecideRequest{Attempt: f.id, Part: &kvpb.TxnPart{Txn: write.AsWidePart(&kvpb.TxnRequest{})}}
	for _, p := range f.parts {
		m.Participants = append(m.Participants, uint32(p.hash))
	}
	f.decide = f.send(&Step{Request: &kvpb.Request{Call: &kvpb.Request_TxnDecide{TxnDecide: m}}, Pin: f.parts[0].pin, Deadline: f.limit(), NoWait: true})
	f.stage = deciding
}

// abort ends an attempt that can never commit, because of the given step.
func (f *Flush) abort(failed *Step) {
	f.stage = finishing
	switch d := failed.err; {
	case failed.moved:
		f.err = kvpb.Detail(kvpb.Reason_REASON_BUSY, "shard %v has split; nothing was deleted: try again", failed.Pin.Shard)
	case d == nil, d.Reason == kvpb.Reason_REASON_UNIMPLEMENTED: // A store that does not know flushes has compared the ranges.
		f.err = redislimit.Level.Detail("a flush of any size needs feature level %d; nothing was deleted: %s", level.Flushes, level.Remedy)
	default:
		f.coordinator.syncClock(f.id, d.NowMs, f.now)
		f.err = asRefusal(d)
	}
}

func (f *Flush) handleDecide() {
	switch {
	case f.decide.succeeded():
		f.handleDecision(f.decide.response.GetTxnDecide(), f.decide.FirstTry)
	case f.decide.hadNoEffect():
		f.abort(f.decide)
	default:
		f.ask = f.send(&Step{Request: write.Abort(f.id, nil), Hash: f.parts[0].hash, Deadline: f.limit()})
		f.stage = asking
	}
}

func (f *Flush) handleAsk() {
	if !f.ask.succeeded() {
		f.parts = nil // They stay prepared until the home answers a Resolver.
	}
	f.handleDecision(f.ask.response.GetTxnAbort(), false)
}

// handleDecision trusts an abort only if no earlier request can have committed. Other routers may have finished and
// forgotten that commit, and a second flush would delete the writes that have followed it.
func (f *Flush) handleDecision(got *kvpb.TxnDecision, isFirstTry bool) {
	f.stage, f.decision = finishing, got
	switch {
	case got.GetCommitted():
	case isFirstTry:
		f.coordinator.syncClock(f.id, got.NowMs, f.now)
		f.err = kvpb.Detail(kvpb.Reason_REASON_BUSY, "the flush took too long to lock its keys, and was aborted; nothing was deleted: try again")
	default:
		f.err = kvpb.Detail(kvpb.Reason_REASON_DEADLINE_PASSED,
			"shard %v did not answer in time; the flush has deleted all keys or none: read a key to find out", f.decide.Pin.Shard)
	}
}

// finish reports whether every part has ended, or is left to a Resolver.
func (f *Flush) finish() bool {
	for i := range f.parts {
		if p := &f.parts[i]; p.prepare != nil {
			f.finishPart(p)
		}
	}
	if f.inFlight > 0 || !f.work.WakeAt.IsZero() {
		return false
	}
	if f.decision.GetCommitted() && !slices.ContainsFunc(f.parts, func(p flushPart) bool { return !p.finish.succeeded() }) {
		f.work.Forget = f.id
	}
	return true
}

// finishPart repeats the TxnFinish as long as the shard answers BUSY, which it does while it deletes. It waits for the
// shard only for a while after any other failure: the locks keep the flush atomic without this router.
func (f *Flush) finishPart(p *flushPart) {
	if last := p.finish; last != nil {
		if !last.ended || last.succeeded() {
			return
		}
		if p.finishAt.IsZero() {
			p.finishAt = f.now.Add(f.coordinator.config.MaxPause)
			if last.err.GetReason() == kvpb.Reason_REASON_BUSY && f.decision.GetCommitted() {
				p.finishAt, p.finishBy = f.now.Add(f.coordinator.config.FirstPause), f.limit()
			}
		}
		if p.finishAt.After(p.finishBy) {
			return
		}
		if p.finishAt.After(f.now) {
			f.work.WakeAt = slices.MinFunc([]time.Time{cmp.Or(f.work.WakeAt, p.finishAt), p.finishAt}, time.Time.Compare)
			return
		}
	}
	p.finishAt, p.finishBy = time.Time{}, cmp.Or(p.finishBy, f.limit())
	p.finish = f.send(&Step{Request: write.Finish(f.id, p.hash, f.decision), Hash: p.hash, Deadline: f.limit(), NoWait: true})
}
