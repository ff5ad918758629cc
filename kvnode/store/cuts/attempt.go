package cuts

import (
	"slices"
	"sync/atomic"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/shard/fsm"
)

// Host is what this package needs from a replica in order to take the shard's pin for a cut.
type Host interface {
	// Leads reports whether the replica still runs and is the leader.
	Leads() bool
	// HoldHistory makes the shard keep a record of its changes for the next incremental backup.
	HoldHistory()
	// Drain makes the shard refuse to prepare new transactions, until the caller calls "end".
	//
	// The callback "done" gets nil once no prepared transaction remains, or an error if the shard gives up waiting.
	// It runs at most once, possibly before Drain returns.
	Drain(done func(why *kvpb.ErrorDetail)) (end func())
	// PauseWrites keeps new entries out of the log until ResumeWrites.
	PauseWrites()
	ResumeWrites()
	// AppliedAll returns the applied index, and whether every entry in the Raft log is applied.
	AppliedAll() (index uint64, all bool)
	// TakePin takes the shard's pin for a cut, by running Take on the applier goroutine. The worker then
	// calls "done" with the result.
	TakePin(needsHistory bool, done func(*Pin, error))
}

// Replica holds one replica's state for cuts and read snapshots.
type Replica struct {
	service *Service
	worker  *Worker
	shard   ident.ShardID
	row     *metapb.Shard
	host    Host

	attempt *attempt // attempt is nil unless the replica is taking part in a cut.
	// notBeforeMs is the earliest time, by Config.Elapsed, for the next attempt.
	notBeforeMs uint64

	readSnapshotHost     ReadSnapshotHost
	readSnapshotAttempts []*readSnapshotAttempt
	// marked lists the attempts that note writes. The applier reads the list, so it is replaced and never changed.
	marked atomic.Pointer[[]*readSnapshotAttempt]
	// holds has those that are open or not paid off.
	holds, openHolds []*hold
	parked           []*fsm.Proposal
}

// NewReplica returns the state that a newly started replica needs to take pins. "row" is the shard's
// metadata from the placement driver.
func (w *Worker) NewReplica(shard ident.ShardID, row *metapb.Shard, host Host, readSnapshotHost ReadSnapshotHost) *Replica {
	return &Replica{service: w.service, worker: w, shard: shard, row: row, host: host, readSnapshotHost: readSnapshotHost}
}

// attempt is a leader's state while it takes part in a cut. A router sends three requests:
//
//	request  method   what the leader does
//	drain    begin    refuses to prepare transactions, and answers when none is prepared (B1)
//	pin      pause    stops proposing; when its log is applied, the applier takes the pin (B2)
//	confirm  confirm  checks that its log has not grown, resumes, and answers if it still leads (B3)
//
// Two checks alone make the pin correct. It must hold no prepared transaction, and the leader's log must still
// end at the pin when the confirm request arrives. So the leader may safely resume transactions and writes
// early. At worst, a check fails and the attempt is lost.
type attempt struct {
	cut          uint64
	replica      *Replica
	stage        stage
	holdsHistory bool    // holdsHistory says that the shard must keep its later changes for an incremental backup (B8).
	endDrain     func()  // endDrain lets the shard prepare transactions again. It is nil until Host.Drain has returned.
	waiting      Request // the router's request that is not answered yet
	pin          *Pin    // nil until it has been taken
	// pausedMs is when the shard paused its writes for the pin, and untilMs is when this attempt times out. Both
	// are values of Config.Elapsed.
	pausedMs, untilMs uint64
}

type stage int

const (
	draining stage = iota
	drained
	paused  // new writes are held back, while earlier entries are still being committed or applied
	pinning // the applier is taking the pin
	pinned
)

// attemptOf returns the replica's running attempt for the cut with the given ID. It returns nil if there is no such
// attempt, or if r is nil.
func (r *Replica) attemptOf(cut uint64) *attempt {
	if r == nil || r.attempt == nil || r.attempt.cut != cut {
		return nil
	}
	return r.attempt
}

// begin starts an attempt. As its first step, the shard stops preparing transactions.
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

// admit checks whether the shard can take part in a new cut. The check runs before any shard pauses its writes, so a
// refusal costs no pause.
func (r *Replica) admit(ask *kvpb.CutStepRequest, now uint64) *kvpb.ErrorDetail {
	s, held := r.service, 0
	for _, p := range r.worker.pins {
		if p.shard == r.shard {
			held++
		}
	}
	limit := maxPinsPerShard
	if ask.HoldHistory {
		limit += reservedPins
	}
	switch {
	case r.attempt != nil:
		return s.Lost(r.shard, "shard %v is taking part in another cut", r.shard)
	case held >= limit:
		return s.Lost(r.shard, "store %v holds %d cuts already: wait for other backups to end", s.config.Store, held)
	case s.config.DiskLow():
		return s.Lost(r.shard, "the disk of store %v is almost full, and a cut keeps old values on it", s.config.Store)
	case now < r.notBeforeMs && !ask.Urgent:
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
		// Replace BUSY by CUT_LOST, which makes the router give up this attempt. Given BUSY, the router would keep
		// retrying this shard. All other shards would meanwhile refuse transactions, because they wait for the
		// pin.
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

// check returns an error if this attempt has timed out, or if the replica no longer leads.
func (a *attempt) check(now uint64) *kvpb.ErrorDetail {
	switch r := a.replica; {
	case !r.host.Leads():
		return r.service.Lost(r.shard, "store %v has stopped leading shard %v", r.service.config.Store, r.shard)
	case a.untilMs <= now:
		return r.service.Lost(r.shard, "the cut took longer than shard %v may hold its writes back", r.shard)
	}
	return nil
}

// pause stops the shard's writes for at most MaxPause, so that a pin can be taken.
func (a *attempt) pause(request Request, now uint64) {
	s := a.replica.service
	a.stage, a.waiting = paused, request
	a.pausedMs, a.untilMs = now, s.afterTicks(s.config.MaxPause)
	a.replica.host.PauseWrites()
	a.pinIfApplied()
}

// NoteApplied must be called whenever the replica has applied entries. A backup may be waiting, with writes paused,
// until the whole log is applied. NoteApplied then starts to take the pin.
func (r *Replica) NoteApplied() {
	if r.attempt != nil {
		r.attempt.pinIfApplied()
	}
	for _, a := range r.readSnapshotAttempts {
		a.reviewLocks()
	}
}

// pinIfApplied asks the applier for the pin, if writes are paused and the replica has applied its whole
// log.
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
		r.worker.release(p.view)
	default:
		a.stage, a.pin = pinned, p
		p.cut, p.shard, p.row = a.cut, r.shard, r.row
		step := &kvpb.CutStepResponse{Index: p.index, Gates: p.ownGates()}
		if a.holdsHistory {
			step.Position = p.position(p.history.Version)
		}
		a.takeWaiting().Respond(r.service.response(step))
	}
}

// confirm is the last step in taking a shard's pin for a cut. It checks that the shard has had no write since
// the pin:
//
//  1. This replica's log must still end at the pin's index. The shard's paused writes resume after this check.
//  2. A majority must confirm that this replica still leads. Otherwise another leader might have accepted writes.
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

// end finishes this attempt. The shard then accepts writes and transactions again. If a router's request is still
// unanswered, end refuses it with the given error.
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
		r.worker.release(a.pin.view)
	}
	if a.waiting != nil {
		a.takeWaiting().Refuse(why)
	}
}

func (a *attempt) endPause() {
	r, s := a.replica, a.replica.service
	now := s.config.Elapsed()
	s.metrics.pauses.Observe(float64(now-a.pausedMs) / 1000)
	// Start a cooldown, during which no backup may pause this shard's writes. The cooldown is proportional to the
	// pause that has just ended, but has a cap. Without the cap, a stall of the process during the pause could block
	// backups for minutes.
	r.notBeforeMs = now + cooldownFactor*min(now-a.pausedMs, uint64(s.config.MaxPause.Milliseconds()))
	r.host.ResumeWrites()
}
