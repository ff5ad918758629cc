package feed

import (
	"cmp"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/kvnode/store/refusal"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/fsm"
)

// Host is what this package needs from the replica whose changes it serves to watches.
type Host interface {
	// Serves reports whether the replica still runs, is the leader, and has reached the floor of feature levels.
	Serves() bool
	// CheckLeader returns an error unless the replica is a working leader. Unlike Serves, it also fails
	// if a majority is unreachable, if the store is stopping, or if the shard has split.
	CheckLeader() *kvpb.ErrorDetail
	// Now is the leader's time in Unix milliseconds.
	Now() uint64
	// Propose proposes a command to Raft. The callback receives the outcome in a later turn of the worker.
	Propose(c command.Command, done func(*fsm.Proposal))
}

// Replica tracks one replica's history of changes, and the requests that wait for new changes.
type Replica struct {
	service *Service
	worker  *Worker
	shard   ident.ShardID
	row     *metapb.Shard
	host    Host

	// history describes the changes that the shard has recorded so far. It is nil when the replica has just started
	// or has just installed a snapshot. The next applied entry sets it.
	history *fsm.History
	// waiting holds the pages that are served again after every change. Those with a filter wait in "parked" instead.
	waiting []*Page
	parked  parked
	listed  bool // listed is set while this replica is in Worker.waiting.
	// askedMs is when a router last asked for changes, on the clock Config.Elapsed. A leader stops recording changes
	// if this time is too long ago. A follower keeps the field at the current time, so that it does not stop the
	// recording right after winning an election.
	askedMs uint64
	// valuesAskedMs is like askedMs, for the requests that make the shard keep values (F24).
	valuesAskedMs uint64
	// switching is set while a command that turns the recording of changes or values on or off is in flight.
	// Requests for changes wait for the command's result.
	switching bool
}

// NewReplica returns the state that a newly started replica needs to serve watches. "row" is the shard's metadata
// from the placement driver.
func (w *Worker) NewReplica(shard ident.ShardID, row *metapb.Shard, host Host) *Replica {
	return &Replica{service: w.service, worker: w, shard: shard, row: row, host: host}
}

// NoteHistory takes the new state of the shard's change history after entries were applied, and serves the requests
// that wait for changes.
func (r *Replica) NoteHistory(history *fsm.History) {
	r.unparkFor(history)
	history.Shrink()
	r.history = history
	r.servePages()
}

// unparkFor unparks the pages that the step from r.history to the next history concerns.
func (r *Replica) unparkFor(next *fsm.History) {
	if len(r.parked.all) == 0 {
		return
	}
	skipped := next.RecordedBytes() - r.parked.sinceBytes
	if skipped >= min(maxSkippedBytes, r.worker.shardBytes/skippedShare) {
		r.unparkAll()
		for _, p := range r.waiting {
			p.untilMs = 0
		}
		return
	}
	complete := next.EachKeySince(r.history.Version, func(key []byte) {
		for p := r.parked.match(key); p != nil; p = r.parked.match(key) {
			r.unpark(p)
		}
	})
	if !complete || next.Values.Keeping != r.history.Values.Keeping {
		r.unparkAll()
	}
}

// ForgetHistory is called when a snapshot has replaced the replica's data, including its change history. Requests for
// changes then wait for the next call of NoteHistory.
func (r *Replica) ForgetHistory() {
	r.unparkAll()
	r.history = nil
}

// Hold makes the shard keep its history of changes for the next incremental backup (B8). It proposes a command that
// keeps the history for the duration Config.Hold. It does nothing if the history is already kept almost that long.
func (r *Replica) Hold() {
	holdMs := uint64(r.service.config.Hold.Milliseconds())
	until := r.host.Now() + holdMs
	if r.history == nil || !r.history.IsHeld(until-holdMs/trimSlack) {
		r.proposeSet(int64(until))
	}
}

func (r *Replica) noteAsked(ask *kvpb.FeedPageRequest, now uint64) {
	r.askedMs = now
	if ask.KeepValues {
		r.valuesAskedMs = now
	}
}

// stopIfUnused makes the shard stop recording its changes if no backup needs them, and no router has asked for them
// within the last Config.Retain. Likewise, it makes the shard stop keeping values.
func (r *Replica) stopIfUnused(now uint64) {
	if !r.host.Serves() || r.askedMs == 0 {
		r.askedMs = now
	}
	if !r.host.Serves() || r.valuesAskedMs == 0 {
		r.valuesAskedMs = now
	}
	switch retainMs := uint64(r.service.config.Retain.Milliseconds()); {
	case r.history == nil, !r.host.Serves():
	case now-r.askedMs >= retainMs && r.history.Recording && !r.history.IsHeld(r.host.Now()):
		r.proposeSet(recordingOff)
	case now-r.valuesAskedMs >= retainMs && r.history.Values.Keeping:
		r.propose(command.Command{Kind: command.FeedKeepValues, Number: recordingOff})
	}
}

// The FeedSet command takes one number, which controls whether a shard records its changes. 0 turns recording off,
// and 1 turns it on. A larger number is a timestamp, and makes the shard keep its changes until that time.
const recordingOff, recordingOn = 0, 1

func (r *Replica) proposeSet(operand int64) {
	r.propose(command.Command{Kind: command.FeedSet, Number: operand})
}

func (r *Replica) propose(c command.Command) {
	if !r.switching {
		r.switching = true
		r.host.Propose(c, r.completeSet)
	}
}

func (r *Replica) completeSet(set *fsm.Proposal) {
	r.switching = false
	if set.Failure == nil {
		r.servePages()
		return
	}
	// The command that turns the recording of changes on or off has failed. Refuse the requests that waited for it.
	// Serving them could propose the command again at once. That would be a busy loop during a leadership transfer,
	// when every proposal fails.
	for _, p := range r.takePages() {
		p.request.Refuse(cmp.Or(r.host.CheckLeader(), refusal.Busy(r.shard, 10, "shard %v is changing its leader", r.shard)))
	}
}

// holdPage adds a request for changes to the replica's waiting list, from which servePages retries it.
func (r *Replica) holdPage(p *Page) {
	if r.admitWait(p) {
		r.waiting = append(r.waiting, p)
	}
}

// park makes a page wait for a change that its filter selects. The history must have no such change after the page's
// position.
func (r *Replica) park(p *Page) {
	r.vacate(p.ask.Cursor)
	if r.admitWait(p) {
		r.parked.add(p)
	}
}

// keepPlace parks a placeholder for the cursor of a page that goes to a reader. While it stays parked, it proves that
// the cursor's next page is empty. Otherwise a cursor would never be parked on a shard that writes more in one round trip
// than it keeps in memory, and would read all that shard's changes.
func (r *Replica) keepPlace(p *Page) {
	if p.filter == nil || p.ask.Cursor == 0 || len(r.parked.all) >= maxWaitingPages {
		return
	}
	r.vacate(p.ask.Cursor)
	r.list()
	r.parked.add(&Page{
		ask: p.ask, filter: p.filter, after: &kvpb.FeedPosition{Version: r.history.Version},
		untilMs: r.service.config.Elapsed() + placeholderMs,
	})
}

// vacate prepares to park a page of the cursor. It answers the cursor's parked request, which the router has abandoned
// for one with a wider filter.
func (r *Replica) vacate(cursor uint64) {
	if len(r.parked.all) == 0 {
		r.parked.sinceBytes = r.history.RecordedBytes()
	}
	earlier := r.parked.byCursor[cursor]
	if earlier == nil {
		return
	}
	r.parked.remove(earlier)
	if earlier.request != nil {
		r.service.waitingPages.Add(-1)
		earlier.respondAt(r.history.Version)
	}
}

// unpark moves a page to the waiting list, at the end of r.history. It drops a placeholder.
func (r *Replica) unpark(p *Page) {
	r.parked.remove(p)
	if p.request == nil {
		return
	}
	if h := r.history; p.after.Version < h.Version {
		p.after, p.hint = h.Ancestry.Position(r.row.Generation, h.Version), h.Next-1
	}
	r.waiting = append(r.waiting, p)
}

func (r *Replica) unparkAll() { r.unparkIf(func(*Page) bool { return true }) }

func (r *Replica) unparkIf(due func(*Page) bool) {
	for i := len(r.parked.all) - 1; i >= 0; i-- {
		if p := r.parked.all[i]; due(p) {
			r.unpark(p)
		}
	}
}

// admitWait counts a request that begins to wait. If too many requests wait on this store, it refuses the request.
func (r *Replica) admitWait(p *Page) bool {
	s := r.service
	if s.waitingPages.Add(1) > maxWaitingPages {
		s.waitingPages.Add(-1)
		p.request.Refuse(refusal.Busy(r.shard, 100, "%d pages of watches wait on store %v already", maxWaitingPages, s.config.Store))
		return false
	}
	r.list()
	return true
}

// list makes the worker check the replica's pages at each tick.
func (r *Replica) list() {
	if !r.listed {
		r.listed = true
		r.worker.waiting = append(r.worker.waiting, r)
	}
}

// servePages tries again to serve each request of the waiting list.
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
