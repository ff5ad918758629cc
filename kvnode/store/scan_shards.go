package store

import (
	"iter"
	"slices"
	"sync/atomic"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/engine"
	"github.com/miruvor/miruvor/shard/fsm"
)

// mergedPage is a page of a scan over many shards of this store (docs/internals/storage.md), or the sum of their
// counters (counters_merged.go).
//
// The worker of the request's target shard shares the page with the workers of the other shards. Each worker checks
// that its own shards may be read, confirms their leadership and takes a reference to their data. The last worker to
// finish passes the page to a reader goroutine.
//
// Only the common case is served here. The page omits a shard that would refuse the read. It also omits a shard that
// would make the read wait, for example for a lock. The router sends separate requests to the omitted shards, so only
// single-shard scans need code to refuse and wait.
type mergedPage struct {
	// "shards" holds the state of each shard in the page. "workers" counts the workers that have not finished
	// preparing their shards. Until that count is zero, each element of "shards" belongs to that shard's worker.
	shards  []pageShard
	workers atomic.Int32
}

// pageShard is the state of one shard in a scan page that covers several shards.
type pageShard struct {
	shard      ident.ShardID
	version    uint64
	generation uint32
	needsRound bool
	// included says that the page shows the shard. Unlike "view", it outlasts the reading.
	included bool
	worker   *worker // worker is the shard's worker. The field never changes, so all workers may read it.

	// replica and locks are nil if the page reads a pin.
	replica *replicaHandle
	// view gives access to the shard's data. It is nil until retainView includes the shard in the scan page, and nil
	// again if the shard is later left out.
	view  engine.FixedView
	locks *fsm.Txns // the transaction locks on the data in the view
	at    readTime
	term  uint64 // term is the Raft term in which the shard's leadership was confirmed. It is 0 for a stale read.
	// removals is nil unless a read of counters asks for them.
	removals *kvpb.Removals
	stamp    *pageStamp
	rows     int // the rows that the page has read from this shard
}

// workerScans prepares one worker's shards for scan pages that cover several shards. It checks that these shards may
// be read, and confirms their leadership.
type workerScans struct{ feature }

// beginMergedPage starts to read one scan page from several shards. It returns false if the request has no valid list
// of further shards, or if this replica cannot serve the read. The caller then treats the request as an ordinary scan
// of one shard, and redirects the router if necessary. A follower that is too old for a stale page is only left out.
func (ws *workerScans) beginMergedPage(h *replicaHandle, r *Request) bool {
	s, others := ws.store, mergedOthers(r.Call, h.shard)
	if others == nil || h.suspended() || (!h.raft.Leads() && r.Call.GetScanPage().GetStale() == nil) {
		return false
	}
	m := &mergedPage{shards: make([]pageShard, 1, 1+len(others.Shards))}
	m.shards[0] = pageShard{shard: h.shard, generation: h.row.Generation, version: h.row.Version, worker: ws.worker}
	workers := []*worker{ws.worker}
	for i, id := range others.Shards {
		owner := s.workerOf(ident.ShardID(id))
		m.shards = append(m.shards, pageShard{shard: ident.ShardID(id), generation: others.Generations[i], version: others.Versions[i], worker: owner})
		if !slices.Contains(workers, owner) {
			workers = append(workers, owner)
		}
	}
	m.workers.Store(int32(len(workers)))
	overhead := int64(len(m.shards)) * shardOverhead
	r.merged, r.replica = m, h
	r.bytes += overhead
	s.inFlight.Add(overhead)
	h.inFlight.Add(r.bytes)
	for _, other := range workers[1:] {
		other.inbox.post(pageShared{r})
	}
	ws.admitShards(r)
	return true
}

// mergedOthers returns the further shards of a request, or nil if it has no valid list. A read of counters may list
// none, which spares its target the ReadIndex round.
func mergedOthers(call *kvpb.Request, target ident.ShardID) *kvpb.Targets {
	others := call.GetScanPage().GetOthers()
	if counters := call.GetCounters(); counters != nil {
		others = counters.Others
		if len(others.GetShards()) == 0 {
			return others
		}
	}
	if !validOthers(others, target) {
		return nil
	}
	return others
}

// validOthers checks the list of additional shards in a scan request. The list must have 1 to maxOthers shards in
// ascending order, each with an epoch, and must not include the target shard.
func validOthers(others *kvpb.Targets, target ident.ShardID) bool {
	n := len(others.GetShards())
	if n == 0 || n > maxOthers || len(others.Generations) != n || len(others.Versions) != n {
		return false
	}
	for i, id := range others.Shards {
		if id == uint64(target) || (i > 0 && id <= others.Shards[i-1]) {
			return false
		}
	}
	return true
}

// pageShared is the event that hands a worker a scan page which includes some of that worker's shards.
type pageShared struct{ request *Request }

func (e pageShared) handle(w *worker) { w.scans.admitShards(e.request) }
func (e pageShared) abandon()         { e.request.workerDone() }

func (m *mergedPage) shardsOf(w *worker) iter.Seq[*pageShard] {
	return func(yield func(*pageShard) bool) {
		for i := range m.shards {
			if m.shards[i].worker == w && !yield(&m.shards[i]) {
				return
			}
		}
	}
}

// admitShards decides which of this worker's shards can take part in a scan page. If the scan allows stale data, a
// replica that is recent enough is included at once. Otherwise the replica must lead, and the request waits in
// termChecks until other stores have confirmed the leadership.
func (ws *workerScans) admitShards(r *Request) {
	ask, needsRound := r.Call.GetScanPage(), false
	for one := range r.merged.shardsOf(ws.worker) {
		h := ws.worker.replicas[one.shard]
		one.replica = h
		switch {
		case h == nil, h.belowFloor(), h.suspended(), ws.worker.logs.stuck, h.row.Generation != one.generation, h.row.Version != one.version:
		case ws.isFresh(h, ask.GetStale()):
			at := h.time.Load()
			one.retainView(ask, h.withFreezes(at, at))
			ws.worker.refreshFollowers(h, ask.Stale)
		case ws.worker.settler.isStuck(h): // It would hold up the other shards.
		case h.raft.Leads() && ask.GetUnconfirmed() && h.locks.Loaded(): // X23
			one.retainView(ask, h.readTime(readTime{}).of(r.Call))
		case h.raft.Leads():
			one.needsRound = true
			needsRound = true
			ws.worker.refreshFollowers(h, ask.GetStale())
			one.removals = ws.worker.eviction.noteCount(h, r.Call.GetCounters())
		}
	}
	if !needsRound {
		r.workerDone()
		return
	}
	ws.worker.termChecks.queued = append(ws.worker.termChecks.queued, unconfirmedPage{r})
}

// unconfirmedPage is the [termWaiter] of a [mergedPage].
type unconfirmedPage struct{ request *Request }

func (p unconfirmedPage) eachReplica(w *worker, visit func(*replicaHandle)) {
	for one := range p.request.merged.shardsOf(w) {
		if one.needsRound {
			visit(one.replica)
		}
	}
}

func (p unconfirmedPage) resume(w *worker) { w.scans.confirmShards(p.request) }

// abandon moves the page to the readers' queue, where Store.release refuses it.
func (p unconfirmedPage) abandon() { p.request.workerDone() }

// isFresh reports whether a replica can serve a stale read at once.
func (ws *workerScans) isFresh(h *replicaHandle, stale *kvpb.Stale) bool {
	return stale != nil && h.locks.Loaded() && ws.worker.age(h.time.Load()) <= uint64(stale.MaxAgeMs)
}

// confirmShards adds this worker's shards to a scan page, once their leadership checks have ended (see termChecks).
// It adds only the shards that passed. A shard passes if a majority has confirmed the leader's Raft term, and the
// read index is applied.
func (ws *workerScans) confirmShards(r *Request) {
	ask := r.Call.GetScanPage()
	for one := range r.merged.shardsOf(ws.worker) {
		if h := one.replica; one.needsRound && h.confirmation.holds && h.raft.Upholds(&h.confirmation.ReadPoint) {
			one.term = h.confirmation.Term
			one.retainView(ask, h.confirmation.at.of(r.Call))
		}
	}
	r.workerDone()
}

// retainView includes the shard in the scan page, by taking a reference to its data. It leaves the shard out if the
// shard has split (S13), or if a transaction has a lock in the scanned range (X6).
//
// "at" is the time by which the scan decides which keys have expired. That time must be taken before the locks are
// checked, as in worker.confirm. "ask" is nil for a read of counters, whose locks only the reader checks.
func (p *pageShard) retainView(ask *kvpb.ScanPageRequest, at readTime) {
	h := p.replica
	p.locks, p.at, p.stamp = h.locks, at, newPageStamp(h, ask)
	if h.end.Load() != nil || (ask != nil && p.isLocked(ask)) {
		return
	}
	h.served.reads.Add(1)
	h.view.Retain()
	p.view, p.included = h.view, true
}

func (p *pageShard) isLocked(ask *kvpb.ScanPageRequest) bool {
	return p.locks != nil && p.locks.Locked() && len(p.locks.BlockingRange(ask.Start, ask.End, p.at.shard, nil)) > 0
}

// workerDone records that one worker has prepared its shards for a scan page. The last call passes the request to a
// reader goroutine. The worker must not use the request afterwards.
func (r *Request) workerDone() {
	if r.merged.workers.Add(-1) == 0 {
		r.store.readers.jobs.post(r)
	}
}

// leaveOut excludes the shard from the scan page, and releases the reference to the shard's data.
func (p *pageShard) leaveOut() {
	p.included = false
	p.releaseView()
}

func (p *pageShard) releaseView() {
	if p.view != nil {
		p.view.Release()
		p.view = nil
	}
}

func (m *mergedPage) releaseViews() {
	for i := range m.shards {
		m.shards[i].releaseView()
	}
}
