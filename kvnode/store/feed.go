package store

import (
	"errors"
	"slices"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/fsm"
	"github.com/miruvor/miruvor/shard/partition"
)

// A leader serves pages of its shard's history to routers (F5 to F7). servePage decides what
// becomes of a request:
//
//	the shard does not record        FeedSet is proposed, and the page waits for it
//	it asks for "now"                a read round, then the present position
//	its position is ahead            a read round; if it is still ahead, it is not of this shard
//	its position is lost or trimmed  HISTORY_GONE
//	it is at the end                 it waits for a change, or for its time to pass
//	it is near the end               it is answered from memory
//	otherwise                        a reader reads it
//
// Any other page needs no read round: it can be late, but not wrong. It also does not wake the
// replica, so a shard that is watched and idle stays quiesced.

// replicaFeed is a replica's part in serving and trimming its history. The worker owns it.
type replicaFeed struct {
	history *fsm.History // as applied; nil before the first run of its machine
	waiting []*Request
	listed  bool // in workerFeed.waiting
	// askedMs is when, in the store's Elapsed, a page was last asked for or the replica did not lead.
	askedMs uint64
	// trimDueMs is the shard's time before which no record is old enough to be trimmed.
	trimDueMs           uint64
	switching, trimming bool // a FeedSet is proposed; a FeedTrim is planned or proposed
}

// workerFeed serves and trims the histories of one worker's shards.
type workerFeed struct {
	feature
	waiting []*replicaHandle // those with waiting pages, and some that had them
	// shardBytes is the size that the history of each shard that it leads may have.
	shardBytes uint64
	// What it has last added to the store's metrics.
	recording, bytes float64
}

// pageState is what a request for a page carries through the store.
type pageState struct {
	untilMs   uint64       // the end of its wait, in the store's Elapsed
	confirmed bool         // by a read round
	history   *fsm.History // for the reader: what the replica had applied while it led
}

func (r *Request) isFeedPage() bool { return r.Call.GetFeedPage() != nil }

// beginPage takes an admitted request for a page.
func (wf *workerFeed) beginPage(h *replicaHandle, r *Request, now uint64) {
	wait := uint64(min(r.Call.GetFeedPage().WaitMs, maxPageWaitMs))
	if r.deadline > 0 {
		wait = min(wait, (r.deadline-now)/2)
	}
	r.replica = h
	r.page = &pageState{untilMs: now + wait}
	// A page takes memory only once it is read, and must not keep other requests out while it waits.
	wf.store.inFlight.Add(-r.bytes)
	r.bytes = 0
	h.feed.askedMs = now
	wf.servePage(r)
}

// servePage answers a page, passes it to a reader, or makes it wait.
func (wf *workerFeed) servePage(r *Request) {
	h, after := r.replica, r.Call.GetFeedPage().After
	if d := wf.checkPage(r); d != nil {
		r.refuse(d)
		return
	}
	switch history := h.feed.history; {
	case history == nil, h.feed.switching:
		wf.holdPage(r)
	case !history.Recording:
		wf.holdPage(r)
		wf.setRecording(h, true)
	case !r.page.confirmed && (after == nil || after.Version > history.Version || after.Generation > h.row.Generation):
		r.read.Lapsed = true // without a lease, which would have to be checked again
		h.raft.Read(&r.read)
		wf.worker.touch(h)
	case after == nil:
		r.respondAt(history.Version)
	case after.Generation > h.row.Generation: // the read round has shown that no later one serves
		r.refuseGone("has not reached the generation of the watch's position, so the token is not of this history")
	case after.Version > history.Version:
		r.refuseGone("has not reached the watch's position, so it has been rolled back")
	case after.Version < history.Floor:
		r.refuseTrimmed()
	case history.HasRecent(after.Version):
		r.finishPage(history.RecentPage(r.pageQuery()))
	case after.Version < history.Version:
		r.page.history = history
		h.view.Retain()
		r.read.View = h.view
		wf.worker.confirmed = append(wf.worker.confirmed, r)
	case wf.store.config.Raft.Elapsed() < r.page.untilMs:
		wf.holdPage(r)
	default:
		r.respondAt(history.Version)
	}
}

// checkPage refuses a page that this replica must not serve.
func (wf *workerFeed) checkPage(r *Request) *kvpb.ErrorDetail {
	h, after := r.replica, r.Call.GetFeedPage().After
	if d := wf.worker.checkServesPages(h); d != nil {
		return d
	}
	switch lossy := h.row.GetFormation().NewestLoss(); {
	case h.level.load() < level.Watch:
		return aboveLevel(h, level.Watch)
	case r.late():
		return refused(kvpb.Reason_REASON_DEADLINE, h.shard, "the deadline passed before shard %v could record its changes", h.shard)
	case after == nil:
	case after.Generation < lossy:
		return r.gone("was recovered and may have lost changes that the watch has seen")
	}
	return nil
}

// checkServesPages refuses unless the replica leads, as far as it can tell without asking. A
// follower may have applied what a recovery undoes without reporting a loss (R22).
func (w *worker) checkServesPages(h *replicaHandle) *kvpb.ErrorDetail {
	if w.replicas[h.shard] != h {
		return w.store.noReplica(h.shard)
	}
	if h.end.Load() != nil { // its children have its history
		return h.ended()
	}
	if d := h.raft.CheckLeading(); d != nil {
		return d
	}
	if w.departing {
		return w.store.shuttingDown(h.shard)
	}
	if h.quiescence.quiesced && !w.hearsMajority(h) { // without ticks it would never step down
		return refused(kvpb.Reason_REASON_NOT_LEADER, h.shard, "store %v hears from no majority of shard %v", w.store.config.Store, h.shard)
	}
	return nil
}

func (w *worker) hearsMajority(h *replicaHandle) bool {
	voters, heard := h.raft.Configuration().Voters, 0
	for _, id := range voters {
		if store := ident.PeerID(id).Store(); store == w.store.config.Store || w.isLive(store) {
			heard++
		}
	}
	return 2*heard > len(voters)
}

// holdPage keeps a page until servePages.
func (wf *workerFeed) holdPage(r *Request) {
	h := r.replica
	if wf.store.waitingPages.Add(1) > maxWaitingPages {
		wf.store.waitingPages.Add(-1)
		r.refuse(busy(h.shard, 100, "%d pages of watches wait on store %v already", maxWaitingPages, wf.store.config.Store))
		return
	}
	h.feed.waiting = append(h.feed.waiting, r)
	if !h.feed.listed {
		h.feed.listed = true
		wf.waiting = append(wf.waiting, h)
	}
}

// takePages ends the wait of a replica's pages.
func (wf *workerFeed) takePages(h *replicaHandle) []*Request {
	pages := h.feed.waiting
	h.feed.waiting = nil
	wf.store.waitingPages.Add(-int64(len(pages)))
	return pages
}

// servePages decides again on the waiting pages of a replica.
func (wf *workerFeed) servePages(h *replicaHandle) {
	for _, r := range wf.takePages(h) {
		wf.servePage(r)
	}
}

// noteHistory takes the history after a batch that has changed it.
func (wf *workerFeed) noteHistory(h *replicaHandle, history *fsm.History) {
	h.feed.history = history
	wf.servePages(h)
}

// checkWaitingPages runs at each tick. It ends the waits that are over, and those at replicas
// that no longer lead.
func (wf *workerFeed) checkWaitingPages() {
	now := wf.store.config.Raft.Elapsed()
	for _, h := range wf.waiting {
		over := slices.ContainsFunc(h.feed.waiting, func(r *Request) bool { return r.page.untilMs <= now })
		if over || wf.worker.checkServesPages(h) != nil {
			wf.servePages(h)
		}
		if len(h.feed.waiting) > 0 {
			h.feed.askedMs = now
		}
	}
	wf.waiting = slices.DeleteFunc(wf.waiting, func(h *replicaHandle) bool {
		h.feed.listed = len(h.feed.waiting) > 0
		return !h.feed.listed
	})
}

// close answers the waiting pages when the store is closed.
func (wf *workerFeed) close() {
	for _, h := range wf.waiting {
		for _, r := range wf.takePages(h) {
			r.refuse(wf.store.shuttingDown(h.shard))
		}
	}
}

// readFeedPage runs on a reader.
func (r *Request) readFeedPage() {
	q := r.pageQuery()
	if !r.reserveReply(q.MaxBytes) { // a short page need not wait among large replies
		q.MaxBytes = min(q.MaxBytes, shortPageBytes)
		if !r.reserveReply(q.MaxBytes) {
			r.awaitReservation()
			return
		}
	}
	defer r.read.View.Release()
	r.finishPage(fsm.ReadPage(r.read.View, *r.page.history, q))
}

func (r *Request) pageQuery() fsm.PageQuery {
	row := r.replica.row
	q := fsm.QueryOf(r.Call.GetFeedPage(), row.Generation)
	if own := row.GetRange(); own != nil { // an inherited history also has the keys of other shards (S21)
		q.Hashes.First = max(q.Hashes.First, partition.Hash(own.First))
		q.Hashes.Last = min(q.Hashes.Last, partition.Hash(own.Last))
	}
	return q
}

func (r *Request) finishPage(page *kvpb.FeedPageResponse, err error) {
	switch {
	case errors.Is(err, fsm.ErrHistoryGone):
		r.refuseTrimmed()
	case err != nil:
		r.refuse(readFault(r, err))
	default:
		r.respondWithPage(page)
	}
}

// respondAt sends a page without changes.
func (r *Request) respondAt(version uint64) {
	reached := &kvpb.FeedPosition{Generation: r.replica.row.Generation, Version: version}
	r.respondWithPage(&kvpb.FeedPageResponse{Reached: reached, Hint: r.Call.GetFeedPage().Hint})
}

func (r *Request) respondWithPage(page *kvpb.FeedPageResponse) {
	r.store.metrics.feed.pages.Inc()
	r.respond(&kvpb.Response{Answer: &kvpb.Response_FeedPage{FeedPage: page}})
}

func (r *Request) refuseTrimmed() {
	r.refuseGone("no longer has the changes that the watch needs next; it keeps them for up to " + r.store.config.FeedRetain.String())
}

func (r *Request) refuseGone(why string) { r.refuse(r.gone(why)) }

// gone counts and returns HISTORY_GONE. why continues a sentence about the shard.
func (r *Request) gone(why string) *kvpb.ErrorDetail {
	r.store.metrics.feed.gone.Inc()
	return refused(kvpb.Reason_REASON_HISTORY_GONE, r.shard(), "shard %v %s: watch again without the token, with the state first", r.shard(), why)
}
