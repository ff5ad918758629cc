package feed

import (
	"errors"

	"github.com/miruvor/miruvor/kvnode/store/refusal"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/engine"
	"github.com/miruvor/miruvor/shard/fsm"
	"github.com/miruvor/miruvor/shard/keys"
	"github.com/miruvor/miruvor/shard/partition"
)

// Request is a router's call for a page of a shard's changes. This package answers it with one call of Respond,
// Refuse or Fail. The methods Confirm, CheckTerm and PassToReader hand the request to the store for a while. The store
// may then refuse it, in which case this package never sees it again.
type Request interface {
	Respond(response *kvpb.Response)
	Refuse(why *kvpb.ErrorDetail)
	// Fail answers the request with an error, when the shard's change history could not be read.
	Fail(err error)
	// WaitUntil returns the time, by Config.Elapsed, at which a wait of the given length ends if it starts now. The
	// request's deadline may shorten the wait.
	WaitUntil(waitMs uint32) uint64
	// Late reports whether the deadline has passed.
	Late() bool
	// Confirm starts a ReadIndex round, after which the worker calls Page.Confirmed.
	Confirm()
	// CheckTerm is like Confirm, but tries a term check first, which wakes no quiesced group (R12a).
	CheckTerm()
	// PassToReader hands the request to a reader goroutine, which calls Page.Read with a view of the replica's data.
	PassToReader()
}

// Page tracks a watch's request for one page of changes, until the request is answered. The page continues from the
// watch's position in the shard's history of changes.
type Page struct {
	replica *Replica
	request Request // nil for a placeholder (see [Replica.keepPlace])
	ask     *kvpb.FeedPageRequest
	filter  *keys.Filter
	// after and hint begin as those of ask, and advance over the changes that the page has skipped while it was parked.
	after     *kvpb.FeedPosition
	hint      uint64
	slot      int    // see [parked]
	untilMs   uint64 // untilMs is when the request stops waiting for a change, on the clock Config.Elapsed.
	confirmed bool   // a majority has confirmed that the replica leads
	// history marks where the shard's recorded changes ended at a moment when the replica was known to lead. The page
	// stops there. So it never includes a change that the replica applied after losing its leadership.
	history *fsm.History
}

// NewPage starts to track a router's request for a page of changes. The caller must then call Serve on the result.
func (r *Replica) NewPage(request Request, ask *kvpb.FeedPageRequest) *Page {
	r.noteAsked(ask, r.service.config.Elapsed())
	return &Page{
		replica: r, request: request, ask: ask, filter: fsm.FilterOf(ask), after: ask.After, hint: ask.Hint,
		untilMs: request.WaitUntil(min(ask.WaitMs, maxPageWaitMs)),
	}
}

// Serve answers or refuses a watch's request for changes, or makes it wait. The request has a position in the shard's
// history of changes, and asks for what follows. These are the cases:
//
//	the request is for a kept value  a reader goroutine reads it, after a ReadIndex round if it is in the future
//	the shard keeps no values        if the request wants that, it is turned on, and the request waits for that
//	the shard records no changes     recording is turned on, and the request waits for that
//	the request has no position      a term check, then the shard's present position
//	the position is in the future    a ReadIndex round, then HISTORY_GONE if that is still so; also for another history
//	the position is lost or trimmed  HISTORY_GONE
//	the position is at the end       the request waits for a change, or until its time is up
//	the position is near the end     the request is answered from memory, or is parked if its filter selects nothing there
//	otherwise                        a reader goroutine reads the page, unless it is known to be empty and is parked
//
// The last four cases need no ReadIndex round, because a page from a deposed leader can be late but not wrong. They
// do not wake the replica either, so a shard that is watched and idle stays quiesced.
func (p *Page) Serve() {
	r, after := p.replica, p.after
	if d := p.check(); d != nil {
		p.request.Refuse(d)
		return
	}
	switch history := r.history; {
	case history == nil, r.switching:
		r.holdPage(p)
	case p.ask.Value != nil && !p.confirmed && p.ask.Value.Version > history.Version:
		p.request.Confirm()
	case p.ask.Value != nil:
		p.request.PassToReader()
	case p.ask.KeepValues && !history.Values.Keeping:
		r.holdPage(p)
		r.propose(command.Command{Kind: command.FeedKeepValues, Number: recordingOn})
	case !history.Recording:
		r.holdPage(p)
		r.proposeSet(recordingOn)
	case !p.confirmed && after == nil:
		p.request.CheckTerm()
	case !p.confirmed && (after.Generation > r.row.Generation || history.Lacks(after)):
		p.request.Confirm()
	case after == nil:
		p.respondAt(history.Version)
	// Refuse the watch if its position is in a later generation than this replica's. The replica has just confirmed
	// its leadership with ReadIndex, so no later generation exists.
	case after.Generation > r.row.Generation:
		p.request.Refuse(p.gone("has not reached the generation of the watch's position, so the token is not of this history"))
	case history.Lacks(after):
		p.request.Refuse(p.gone("lacks changes that the watch has seen, so it has been rolled back"))
	case after.Version < history.Floor, history.Ancestry.Kinship(after) == fsm.Forgotten:
		p.refuseTrimmed()
	case history.HasRecent(after.Version):
		p.serveRecent(history)
	case after.Version < history.Version:
		p.serveOlder(history)
	case p.mayPark():
		r.park(p)
	case r.service.config.Elapsed() < p.untilMs:
		r.holdPage(p)
	default:
		p.respondAt(history.Version)
	}
}

func (p *Page) serveRecent(history *fsm.History) {
	page, err := history.RecentPage(p.query())
	if err == nil && len(page.Changes) == 0 && p.mayPark() {
		p.replica.park(p)
		return
	}
	p.finish(history, page, err)
}

func (p *Page) serveOlder(history *fsm.History) {
	r := p.replica
	if p.mayPark() && r.parked.provesEmpty(p) {
		r.park(p)
		return
	}
	r.keepPlace(p)
	p.history = history
	p.request.PassToReader()
}

// mayPark reports whether the request wants to wait while other keys change.
func (p *Page) mayPark() bool {
	return p.filter != nil && p.ask.Cursor != 0 && p.replica.service.config.Elapsed() < p.untilMs
}

// check returns an error if this replica must not serve the request for changes.
func (p *Page) check() *kvpb.ErrorDetail {
	r, after := p.replica, p.after
	if d := r.host.CheckLeader(); d != nil {
		return d
	}
	switch {
	case p.request.Late():
		return refusal.New(kvpb.Reason_REASON_DEADLINE, r.shard, "the deadline passed before shard %v could record its changes", r.shard)
	case after != nil && after.Generation < r.row.GetFormation().NewestLoss():
		return p.gone("was recovered and may have lost changes that the watch has seen")
	}
	return nil
}

// Confirmed continues serving the request, once a majority has confirmed that the replica leads (see
// Request.Confirm).
func (p *Page) Confirmed() {
	p.confirmed = true
	p.Serve()
}

// MinBytes is the size below which the answer cannot be shortened.
func (p *Page) MinBytes() int { return min(int(p.ask.Value.GetLength()), command.MaxValue) }

// MaxBytes is the largest size that the router accepts for the page.
func (p *Page) MaxBytes() int {
	if p.ask.Value != nil {
		return p.MinBytes()
	}
	return p.query().MaxBytes
}

// Read answers the request with up to maxBytes of changes from the engine. It runs on a reader.
func (p *Page) Read(view engine.View, maxBytes int) {
	if v := p.ask.Value; v != nil {
		value, err := fsm.ReadKeptValue(view, v.Number, v.Version)
		p.finish(nil, &kvpb.FeedPageResponse{Value: value}, err)
		return
	}
	q := p.query()
	q.MaxBytes = maxBytes
	page, err := fsm.ReadPage(view, *p.history, q)
	p.finish(p.history, page, err)
}

func (p *Page) query() fsm.PageQuery {
	row := p.replica.row
	q := fsm.QueryOf(p.ask, row.Generation)
	q.After, q.Hint = p.after.Version, p.hint
	// After a split, the change history inherited from the parent shard also has the keys of the other child. Limit
	// the query to this shard's hash range (S21).
	if own := row.GetRange(); own != nil {
		q.Hashes.First = max(q.Hashes.First, partition.Hash(own.First))
		q.Hashes.Last = min(q.Hashes.Last, partition.Hash(own.Last))
	}
	return q
}

func (p *Page) finish(from *fsm.History, page *kvpb.FeedPageResponse, err error) {
	switch {
	case errors.Is(err, fsm.ErrHistoryGone):
		p.refuseTrimmed()
	case err != nil:
		p.request.Fail(err)
	default:
		p.respond(from, page)
	}
}

// respondAt sends a response without changes, which tells the watch to continue after the given version.
func (p *Page) respondAt(version uint64) {
	reached := p.replica.history.Ancestry.Position(p.replica.row.Generation, version)
	p.respond(p.replica.history, &kvpb.FeedPageResponse{Reached: reached, Hint: p.hint, MarksCommits: true})
}

// respond sends a page of the given history, or a kept value if that is nil.
func (p *Page) respond(from *fsm.History, page *kvpb.FeedPageResponse) {
	if from != nil {
		page.CanFilter, page.RecordedBytes = true, from.RecordedBytes()
	}
	p.replica.service.metrics.pages.Inc()
	p.request.Respond(&kvpb.Response{Answer: &kvpb.Response_FeedPage{FeedPage: page}})
}

func (p *Page) refuseTrimmed() {
	retain := p.replica.service.config.Retain
	p.request.Refuse(p.gone("no longer has the changes that the watch needs next; it keeps them for up to " + retain.String()))
}

// gone returns a HISTORY_GONE error and counts it. The argument completes a sentence about the shard.
func (p *Page) gone(why string) *kvpb.ErrorDetail {
	r := p.replica
	r.service.metrics.gone.Inc()
	return refusal.New(kvpb.Reason_REASON_HISTORY_GONE, r.shard, "shard %v %s: watch again without the token, with the state first", r.shard, why)
}
