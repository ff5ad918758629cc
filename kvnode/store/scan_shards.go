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

// mergedPage is a page of a scan over many shards of this store (docs/internals/storage.md).
//
// The worker of the request's target shard shares the page with the workers of the other shards. Each worker admits
// its own shards, confirms their leadership and retains their views. The last worker to finish passes the page to a
// reader.
//
// Only the common case is served here. A shard is left out if its read would be refused, or would wait for a lock or
// an expiry. The router then sends a separate request to that shard. Refusing and waiting are thus implemented only
// once, for single shards.
type mergedPage struct {
	// Each element of the field shards is owned by that shard's worker, until the counter in the field workers
	// reaches zero.
	shards  []pageShard
	workers atomic.Int32
}

// pageShard is one shard of a merged page.
type pageShard struct {
	shard      ident.ShardID
	version    uint64
	generation uint32
	needsRound bool
	worker     *worker // never changes, so all workers may read it

	replica *replicaHandle
	// view is nil until the shard's read is confirmed. It is also nil if the shard is left out of the page.
	view  engine.View
	locks *fsm.Txns // the transaction locks on the data in the view
	at    readTime
	term  uint64 // term is the Raft term in which the shard's leadership was confirmed. It is 0 for a stale read.
}

// workerScans does one worker's share of the scan pages that span several shards. It admits the worker's shards and
// confirms their leadership.
type workerScans struct{ feature }

// beginMergedPage starts a merged page, if the admitted request lists further shards and can be served together with
// them. Otherwise it returns false, and the request reads only its target shard. If that shard refuses the request,
// the refusal tells the router where to go.
func (ws *workerScans) beginMergedPage(h *replicaHandle, r *Request) bool {
	ask := r.Call.GetScanPage()
	if !validOthers(ask.GetOthers(), h.shard) || h.suspended() || !h.raft.Leads() && !ws.isFresh(h, ask.Stale) {
		return false
	}
	s, others := ws.store, ask.Others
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

// validOthers checks the list of additional shards in a scan request. The list must have 1 to maxOthers shards in
// ascending order, each with an epoch, and must not include the target shard.
func validOthers(others *kvpb.Targets, target ident.ShardID) bool {
	n := len(others.GetShards())
	if n == 0 || n > maxOthers || len(others.Generations) != n || len(others.Versions) != n {
		return false
	}
	for i, id := range others.Shards {
		if id == uint64(target) || i > 0 && id <= others.Shards[i-1] {
			return false
		}
	}
	return true
}

// pageShared is the event that hands a worker a scan page which includes some of that worker's shards.
type pageShared struct{ request *Request }

func (e pageShared) handle(w *worker) { w.scans.admitShards(e.request) }
func (e pageShared) abandon()         { e.request.workerDone() }

// shardsOf yields the shards that belong to a worker.
func (m *mergedPage) shardsOf(w *worker) iter.Seq[*pageShard] {
	return func(yield func(*pageShard) bool) {
		for i := range m.shards {
			if m.shards[i].worker == w && !yield(&m.shards[i]) {
				return
			}
		}
	}
}

// admitShards handles this worker's shards of the page. It retains the view of each shard that can serve a stale
// read at once. If other shards must first confirm their leadership, it queues the page for termChecks.
func (ws *workerScans) admitShards(r *Request) {
	ask, needsRound := r.Call.GetScanPage(), false
	for one := range r.merged.shardsOf(ws.worker) {
		h := ws.worker.replicas[one.shard]
		one.replica = h
		switch {
		case h == nil, h.suspended(), ws.worker.logs.stuck, h.row.Generation != one.generation, h.row.Version != one.version:
		case ws.isFresh(h, ask.Stale):
			at := h.time.Load()
			one.retainView(ask, readTime{shard: at, leader: at})
		case h.raft.Leads():
			one.needsRound = true
			needsRound = true
		}
	}
	if !needsRound {
		r.workerDone()
		return
	}
	ws.worker.termChecks.queued = append(ws.worker.termChecks.queued, r)
}

// isFresh reports whether a replica can serve a stale read at once.
func (ws *workerScans) isFresh(h *replicaHandle, stale *kvpb.Stale) bool {
	return stale != nil && h.locks.Loaded() && ws.worker.age(h.time.Load()) <= uint64(stale.MaxAgeMs)
}

// confirmShards runs when the other stores have been asked to confirm the Raft terms of the page's shards (see
// termChecks). It retains the view of each shard whose term a majority has confirmed, and whose read index is
// applied.
func (ws *workerScans) confirmShards(r *Request) {
	ask := r.Call.GetScanPage()
	for one := range r.merged.shardsOf(ws.worker) {
		if h := one.replica; one.needsRound && h.confirmation.holds && h.raft.Upholds(&h.confirmation.ReadPoint) {
			one.term = h.confirmation.Term
			one.retainView(ask, h.confirmation.at)
		}
	}
	r.workerDone()
}

// retainView does for one shard of the page what worker.confirm does for a read. The shard is left out if it has
// split (S13) or has a lock in the scanned range (X6). The caller must read the shard's time before this method
// checks the locks.
func (p *pageShard) retainView(ask *kvpb.ScanPageRequest, at readTime) {
	h := p.replica
	p.locks, p.at = h.locks, at
	if h.end.Load() != nil || p.isLocked(ask) {
		return
	}
	h.served.reads.Add(1)
	h.view.Retain()
	p.view = h.view
}

func (p *pageShard) isLocked(ask *kvpb.ScanPageRequest) bool {
	return p.locks.Locked() && len(p.locks.BlockingRange(ask.Start, ask.End, p.at.shard, nil)) > 0
}

// workerDone ends one worker's share of a merged page. That worker must not use the page afterwards.
func (r *Request) workerDone() {
	if r.merged.workers.Add(-1) == 0 {
		r.store.readers.jobs.post(r)
	}
}

// leaveOut excludes a shard from the page, by releasing the shard's view.
func (p *pageShard) leaveOut() {
	if p.view != nil {
		p.view.Release()
		p.view = nil
	}
}

func (m *mergedPage) releaseViews() {
	for i := range m.shards {
		m.shards[i].leaveOut()
	}
}
