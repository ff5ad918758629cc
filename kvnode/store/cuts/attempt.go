package cuts

import (
	"slices"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/kvnode/store/refusal"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/metapb"
)

// Host is a replica, as seen by this package when it takes a snapshot for a backup.
type Host interface {
	// Leads reports whether the replica still runs and is the leader.
	Leads() bool
	// Level is the feature level that the shard has applied.
	Level() level.Level
	// HoldHistory makes the shard keep its changes for the next delta of a backup.
	HoldHistory()
	// Drain makes the shard refuse to prepare transactions until the returned function is called. The callback done
	// is called at most once, possibly before Drain returns. It receives nil once no prepared transaction remains, or
	// else the reason why Drain has given up.
	Drain(done func(why *kvpb.ErrorDetail)) (end func())
	// PauseWrites keeps new entries out of the log until ResumeWrites.
	PauseWrites()
	ResumeWrites()
	// AppliedAll returns the applied index, and whether the log ends there.
	AppliedAll() (index uint64, all bool)
	// TakePin takes a snapshot of the shard by calling Take on the applier. The callback done then runs on the worker
	// and receives the result.
	TakePin(needsHistory bool, done func(*Pin, error))
}

// Replica holds one replica's state for cuts, the consistent snapshots from which backups read.
type Replica struct {
	service *Service
	worker  *Worker
	shard   ident.ShardID
	row     *metapb.Shard
	host    Host

	attempt *attempt // attempt is nil unless the replica is taking part in a cut, a backup's snapshot of all shards.
	// notBeforeMs is the time, by Config.Elapsed, before which no further attempt may begin.
	notBeforeMs uint64
}

// NewReplica returns this package's state for a replica that begins to run. The argument row is the placement
// driver's record of the shard.
func (w *Worker) NewReplica(shard ident.ShardID, row *metapb.Shard, host Host) *Replica {
	return &Replica{service: w.service, worker: w, shard: shard, row: row, host: host}
}

// attempt is a leader's part in one attempt at a cut, from the drain to the confirmation.
//
//	request  function  the replica
//	drain    begin     refuses to prepare transactions, and answers when none is prepared (B1)
//	pin      pause     stops proposing; when its log is applied, the applier takes the snapshot (B2)
//	confirm  confirm   checks that its log has not grown, resumes, and answers after a ReadIndex round (B3)
//
// Two checks make a pin right: it holds no prepared transaction, and the leader's log still ends with it when
// the confirmation arrives. Drain and pause may end at any time, and then the attempt merely fails.
type attempt struct {
	cut          uint64
	replica      *Replica
	stage        stage
	holdsHistory bool    // holdsHistory says that the shard must keep its later changes for an incremental backup (B8).
	endDrain     func()  // nil until Host.Drain has returned
	waiting      Request // the router's request that is not answered yet
	pin          *Pin    // the shard's snapshot; set once the stage is pinned
	// pausedMs is when the pause began, and untilMs when the attempt times out, both by Config.Elapsed.
	pausedMs, untilMs uint64
}

type stage int

const (
	draining stage = iota
	drained
	paused  // entries are still being committed or applied
	pinning // the applier is taking the snapshot
	pinned
)

// attemptOf returns the replica's current attempt if that attempt has the given cut ID, and otherwise nil. The
// receiver may be nil.
func (r *Replica) attemptOf(cut uint64) *attempt {
	if r == nil || r.attempt == nil || r.attempt.cut != cut {
		return nil
	}
	return r.attempt
}

// begin starts an attempt to take a snapshot for a backup. As its first step, the shard stops preparing transactions.
func (r *Replica) begin(request Request, ask *kvpb.CutStepRequest, now uint64) {
	if d := r.admit(ask, now); d != nil {
		request.Refuse(d)
		return
	}
	a := &attempt{cut: ask.Cut, replica: r, holdsHistory: ask.HoldHistory, waiting: request}
	a.untilMs = now + uint64(r.service.config.MaxWait.Milliseconds())
	if a.holdsHistory {
		r.host.HoldHistory()
	}
	r.attempt = a
	r.worker.attempts = append(r.worker.attempts, a)
	a.endDrain = r.host.Drain(a.completeDrain)
}

// admit refuses an attempt that would fail at a later step, so that no shard pauses its writes in vain.
func (r *Replica) admit(ask *kvpb.CutStepRequest, now uint64) *kvpb.ErrorDetail {
	s, held := r.service, 0
	for _, p := range r.worker.pins {
		if p.shard == r.shard {
			held++
		}
	}
	switch {
	case ask.HoldHistory && r.host.Level() < level.Deltas:
		return refusal.AboveLevel(r.shard, r.host.Level(), level.Deltas)
	case r.attempt != nil:
		return s.Lost(r.shard, "shard %v is taking part in another cut", r.shard)
	case held >= maxPinsPerShard:
		return s.Lost(r.shard, "store %v holds %d cuts already: wait for other backups to end", s.config.Store, held)
	case s.config.DiskLow():
		return s.Lost(r.shard, "the disk of store %v is almost full, and a cut keeps old values on it", s.config.Store)
	case now < r.notBeforeMs:
		d := s.Lost(r.shard, "shard %v has just paused its writes for a cut", r.shard)
		d.RetryAfterMs = uint32(r.notBeforeMs - now)
		return d
	}
	return nil
}

func (a *attempt) completeDrain(why *kvpb.ErrorDetail) {
	switch r := a.replica; {
	case why == nil:
		a.stage = drained
		a.takeWaiting().Respond(r.service.response(&kvpb.CutStepResponse{}))
	case why.Reason == kvpb.Reason_REASON_BUSY && why.Lock == nil:
		// Answer CUT_LOST rather than BUSY. After BUSY a router would repeat the step, and meanwhile all other shards
		// would refuse transactions.
		d := r.service.Lost(r.shard, "%s", why.Message)
		d.RetryAfterMs = why.RetryAfterMs
		a.end(d)
	default:
		a.end(why)
	}
}

func (a *attempt) takeWaiting() Request {
	request := a.waiting
	a.waiting = nil
	return request
}

// check returns why the attempt cannot go on, or nil.
func (a *attempt) check(now uint64) *kvpb.ErrorDetail {
	switch r := a.replica; {
	case !r.host.Leads():
		return r.service.Lost(r.shard, "store %v has stopped leading shard %v", r.service.config.Store, r.shard)
	case a.untilMs <= now:
		return r.service.Lost(r.shard, "the cut took longer than shard %v may hold its writes back", r.shard)
	}
	return nil
}

// pause keeps new entries out of the log. The deadline of the pause is set one tick early, because deadlines are
// checked only at ticks.
func (a *attempt) pause(request Request, now uint64) {
	c := &a.replica.service.config
	a.stage, a.waiting = paused, request
	a.pausedMs = now
	a.untilMs = now + uint64(max(c.MaxPause-c.TickEvery, c.TickEvery).Milliseconds())
	a.replica.host.PauseWrites()
	a.pinIfApplied()
}

// NoteApplied must be called whenever the replica has applied entries.
func (r *Replica) NoteApplied() {
	if r.attempt != nil {
		r.attempt.pinIfApplied()
	}
}

// pinIfApplied asks for the snapshot once a paused replica has applied its whole log.
func (a *attempt) pinIfApplied() {
	if _, all := a.replica.host.AppliedAll(); a.stage == paused && all {
		a.stage = pinning
		a.replica.host.TakePin(a.holdsHistory, a.completePin)
	}
}

func (a *attempt) completePin(p *Pin, err error) {
	switch r := a.replica; {
	case err != nil:
		a.end(r.service.Lost(r.shard, "shard %v could not be pinned: %v", r.shard, err))
	case r.attempt != a:
		r.worker.release(p.snapshot)
	default:
		a.stage, a.pin = pinned, p
		p.cut, p.shard, p.row = a.cut, r.shard, r.row
		step := &kvpb.CutStepResponse{Index: p.index}
		if a.holdsHistory {
			step.Position = &kvpb.FeedPosition{Generation: r.row.Generation, Version: p.history.Version}
		}
		a.takeWaiting().Respond(r.service.response(step))
	}
}

// confirm succeeds if the snapshot is still the shard's current state. The log shows that this replica has added no
// entry. A ReadIndex round then shows that no other replica was the leader at the time of that check. Writes can
// resume without waiting for the round.
func (a *attempt) confirm(request Request, now uint64) {
	r := a.replica
	if index, all := r.host.AppliedAll(); !all || index != a.pin.index {
		a.end(nil)
		request.Refuse(r.service.Lost(r.shard, "shard %v has changed during the cut", r.shard))
		return
	}
	r.worker.keep(a.pin, now)
	a.pin = nil
	a.end(nil)
	request.RespondIfLeader(r.service.response(&kvpb.CutStepResponse{PauseMs: uint32(now - a.pausedMs)}))
}

// end resumes writes and transactions. If a request is waiting, it is refused with the given error.
func (a *attempt) end(why *kvpb.ErrorDetail) {
	r := a.replica
	if r.attempt != a {
		return
	}
	r.attempt = nil
	r.worker.attempts = slices.DeleteFunc(r.worker.attempts, func(each *attempt) bool { return each == a })
	if a.endDrain != nil {
		a.endDrain()
	}
	if a.stage >= paused {
		a.endPause()
	}
	if a.pin != nil {
		r.worker.release(a.pin.snapshot)
	}
	if a.waiting != nil {
		a.takeWaiting().Refuse(why)
	}
}

func (a *attempt) endPause() {
	r, s := a.replica, a.replica.service
	now := s.config.Elapsed()
	s.metrics.pauses.Observe(float64(now-a.pausedMs) / 1000)
	// Cap the pause from which the cooldown is computed. A pause exceeds MaxPause only if the process has stalled,
	// and that must not delay the next cut for minutes.
	r.notBeforeMs = now + cooldownFactor*min(now-a.pausedMs, uint64(s.config.MaxPause.Milliseconds()))
	r.host.ResumeWrites()
}
