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

// Replica tracks one replica's history of changes, and the requests that wait for new changes.
type Replica struct {
	service *Service
	worker  *Worker
	shard   ident.ShardID
	row     *metapb.Shard
	host    Host

	// history is the applied history of changes. It is nil until the state machine has applied an entry.
	history *fsm.History
	waiting []*Page
	listed  bool // listed is set while this replica is in Worker.waiting.
	// askedMs is when a router last asked for a page, by Config.Elapsed. It is also refreshed while the replica is
	// not the leader.
	askedMs uint64
	// switching is set while a FeedSet command, which turns the recording of changes on or off, is in flight.
	// Requests for pages wait for the command's result.
	switching bool
}

// NewReplica returns this package's state for a replica that begins to run. The argument row is the placement
// driver's record of the shard.
func (w *Worker) NewReplica(shard ident.ShardID, row *metapb.Shard, host Host) *Replica {
	return &Replica{service: w.service, worker: w, shard: shard, row: row, host: host}
}

// NoteHistory is called when an applied batch has changed the replica's history. It stores the new history and serves
// the waiting requests.
func (r *Replica) NoteHistory(history *fsm.History) {
	r.history = history
	r.servePages()
}

// ForgetHistory makes pages wait for the next NoteHistory, because a snapshot has replaced the replica's data.
func (r *Replica) ForgetHistory() { r.history = nil }

// Hold makes the shard keep its history of changes for the next Config.Hold, so that an incremental backup can read
// the changes (B8). Nothing is proposed if an earlier hold already lasts almost as long.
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

// holdPage makes a request for changes wait until the next call of servePages.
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
