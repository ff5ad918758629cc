package feed

import (
	"cmp"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/kvnode/store/refusal"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/fsm"
)

// Host is the replica whose history is served.
type Host interface {
	// Leads reports whether the replica still runs and is the leader.
	Leads() bool
	// CheckLeader is stricter than Leads: it also refuses at a leader that is cut off, is stopping or has split.
	CheckLeader() *kvpb.ErrorDetail
	// Now is the leader's time in Unix milliseconds.
	Now() uint64
	// Level is the feature level that the shard has applied.
	Level() level.Level
	// Propose proposes a command, and calls done in a later turn of the worker.
	Propose(c command.Command, done func(*fsm.Proposal))
}

// Replica tracks the history of one replica, and the pages that wait for it.
type Replica struct {
	service *Service
	worker  *Worker
	shard   ident.ShardID
	row     *metapb.Shard
	host    Host

	history *fsm.History // as applied; nil until the state machine has applied an entry
	waiting []*Page
	listed  bool // in Worker.waiting
	// askedMs is when a router last asked for a page, by Config.Elapsed. It is also refreshed while the replica is
	// not the leader.
	askedMs uint64
	// switching is set while a FeedSet command is proposed. Pages wait for its result.
	switching bool
}

// NewReplica returns the state for a replica that begins to run. row is the placement driver's record of the shard.
func (w *Worker) NewReplica(shard ident.ShardID, row *metapb.Shard, host Host) *Replica {
	return &Replica{service: w.service, worker: w, shard: shard, row: row, host: host}
}

// NoteHistory takes the history after a batch that has changed it, and serves the waiting pages.
func (r *Replica) NoteHistory(history *fsm.History) {
	r.history = history
	r.servePages()
}

// ForgetHistory makes pages wait for the next NoteHistory, because a snapshot has replaced the replica's data.
func (r *Replica) ForgetHistory() { r.history = nil }

// Hold makes the shard keep its history for Config.Hold from now on, for the next delta of a backup (B8).
// It proposes nothing if the present hold lasts almost as long.
func (r *Replica) Hold() {
	holdMs := uint64(r.service.config.Hold.Milliseconds())
	until := r.host.Now() + holdMs
	if r.history == nil || !r.history.IsHeld(until-holdMs/trimSlack) {
		r.proposeSet(int64(until))
	}
}

// stopIfUnused stops the recording of changes if no backup needs the history, and no router has asked for a page
// during Config.Retain.
func (r *Replica) stopIfUnused(now uint64) {
	if !r.host.Leads() || r.askedMs == 0 {
		r.askedMs = now
		return
	}
	unused := now-r.askedMs >= uint64(r.service.config.Retain.Milliseconds())
	if unused && r.history != nil && r.history.Recording && !r.history.IsHeld(r.host.Now()) {
		r.proposeSet(recordingOff)
	}
}

// These operands of the FeedSet command turn recording off and on. A larger operand is the time until which the
// history must be kept.
const recordingOff, recordingOn = 0, 1

func (r *Replica) proposeSet(operand int64) {
	if !r.switching {
		r.switching = true
		r.host.Propose(command.Command{Kind: command.FeedSet, Number: operand}, r.completeSet)
	}
}

func (r *Replica) completeSet(set *fsm.Proposal) {
	r.switching = false
	if set.Failure == nil {
		r.servePages()
		return
	}
	// A leader refuses proposals during a transfer, so trying again at once could spin.
	for _, p := range r.takePages() {
		p.request.Refuse(cmp.Or(r.host.CheckLeader(), refusal.Busy(r.shard, 10, "shard %v is changing its leader", r.shard)))
	}
}

// holdPage keeps a page until the next servePages.
func (r *Replica) holdPage(p *Page) {
	s := r.service
	if s.waitingPages.Add(1) > maxWaitingPages {
		s.waitingPages.Add(-1)
		p.request.Refuse(refusal.Busy(r.shard, 100, "%d pages of watches wait on store %v already", maxWaitingPages, s.config.Store))
		return
	}
	r.waiting = append(r.waiting, p)
	if !r.listed {
		r.listed = true
		r.worker.waiting = append(r.worker.waiting, r)
	}
}

// servePages calls Serve again for each waiting page.
func (r *Replica) servePages() {
	for _, p := range r.takePages() {
		p.Serve()
	}
}

func (r *Replica) takePages() []*Page {
	pages := r.waiting
	r.waiting = nil
	r.service.waitingPages.Add(-int64(len(pages)))
	return pages
}
