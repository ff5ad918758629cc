package store

import (
	"runtime"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/miruvor/miruvor/internal/work"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/collection"
)

// readQueue holds the reads that wait for a reader, and decides which of them runs next (R101).
//
// A page may take as long as thousands of gets, and cannot be interrupted. If pages run on all cores, Go polls the network
// only every 10 ms, and then each step of every other request waits for a core. So reads are sorted into lanes:
//
//   - Quick reads run in batches, in their order of arrival. If they exceed one batch, their tenants take turns.
//   - Pages run one to a batch, after its quick reads, and their tenants always take turns. Small pages have a lane of
//     their own, so that they pass the large ones of the same tenant. After maxPassingPages of them, a large one goes first.
//
// A lone tenant's pages may take all readers but a few. While several tenants use the store, further pages of one tenant
// leave a core free, so another's first page starts at once.
//
// It is safe for concurrent use.
type readQueue struct {
	signal  signal
	readers int
	// cores rises while reads wait for the disk (package iowait).
	cores func() int
	nowMs func() uint64

	// latest is the packed tenant of the latest request, and sharedUntilMs when the one before it will be forgotten.
	latest, sharedUntilMs atomic.Uint64

	mu      sync.Mutex
	arrived []*Request
	lanes   [readLanes]work.Queue[*Request]
	running []readTurn
	// passed counts the small pages that have started ahead of waiting large ones, since a large one last started.
	passed int
}

type readLane uint8

const (
	noLane readLane = iota // for a read that has not had to take a turn
	quickReads
	smallPages
	largePages
	readLanes
)

// readTurn describes a running page. The page's request may have another owner by the time that the turn ends.
type readTurn struct {
	lane   readLane
	tenant work.Tenant
}

func newReadQueue(c *Config) *readQueue {
	return &readQueue{signal: newSignal(), readers: c.Readers, cores: func() int { return runtime.GOMAXPROCS(0) }, nowMs: c.Raft.Elapsed}
}

// noteTenant learns from each request, also from writes, whether several tenants use the store.
func (q *readQueue) noteTenant(t work.Tenant, nowMs uint64) {
	const known = 1 << 63
	latest := q.latest.Load()
	if t.User == 0 && uint32(latest) == t.Namespace && latest != 0 {
		return // Routers make some requests for a namespace under no user's name.
	}
	packed := known | uint64(t.User)<<32 | uint64(t.Namespace)
	if packed == latest {
		return
	}
	q.latest.Store(packed)
	if latest != 0 && latest != known|uint64(t.Namespace) {
		q.sharedUntilMs.Store(nowMs + sharedReadsMs)
	}
}

func (q *readQueue) post(reads ...*Request) {
	q.mu.Lock()
	q.arrived = append(q.arrived, reads...)
	q.mu.Unlock()
	q.signal.notify()
}

// next moves a batch into the given buffer. batchSize says how many quick reads it may have, if so many wait. A page comes
// last, and the caller must pass the returned turn to end. If further reads can start, next wakes another reader.
func (q *readQueue) next(empty []*Request, batchSize func(waiting int) int) (batch []*Request, turn readTurn) {
	clear(empty)
	q.mu.Lock()
	defer q.mu.Unlock()
	quick := &q.lanes[quickReads]
	most := batchSize(len(q.arrived) + quick.Len())
	batch = q.sort(empty[:0], quick.Len() == 0 && len(q.arrived) <= most)
	if quick.Len()+q.pages() == 0 {
		return batch, turn
	}
	now := q.nowMs()
	for quick.Len() > 0 && len(batch) < most {
		batch = append(batch, q.pop(quickReads, nil, now))
	}
	if page := q.nextPage(now); page != nil {
		batch, turn = append(batch, page), readTurn{page.lane, page.tenant}
		q.running = append(q.running, turn)
	}
	if quick.Len() > 0 || (turn.lane != noLane && q.pages() > 0) {
		q.signal.notify()
	}
	return batch, turn
}

func (q *readQueue) pages() int { return q.lanes[smallPages].Len() + q.lanes[largePages].Len() }

// hasSharedPages reports whether pages run or wait while several tenants use the store.
func (q *readQueue) hasSharedPages() bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return len(q.running)+q.pages() > 0 && q.nowMs() < q.sharedUntilMs.Load()
}

// sort moves the reads that have arrived into their lanes, or the quick ones into the batch if they all fit.
func (q *readQueue) sort(batch []*Request, allFit bool) []*Request {
	var now uint64
	for _, r := range q.arrived {
		lane := r.laneOfRead()
		if lane == quickReads && allFit {
			batch = append(batch, r)
			continue
		}
		if now == 0 {
			now = q.nowMs()
		}
		r.lane, r.queuedMs = lane, now
		q.lanes[lane].Push(r.tenant, r)
	}
	clear(q.arrived)
	q.arrived = q.arrived[:0]
	return batch
}

// nextPage returns nil if no page may start.
func (q *readQueue) nextPage(nowMs uint64) *Request {
	first, second := smallPages, largePages
	if q.passed >= maxPassingPages {
		first, second = second, first
	}
	page := q.nextOfLane(first, nowMs)
	if page == nil {
		page = q.nextOfLane(second, nowMs)
	}
	if page == nil {
		return nil
	}
	q.passed++
	if page.lane == largePages || q.lanes[largePages].Len() == 0 {
		q.passed = 0
	}
	return page
}

func (q *readQueue) nextOfLane(lane readLane, nowMs uint64) *Request {
	running := len(q.running)
	if q.lanes[lane].Len() == 0 || running >= max(1, q.readers-1) { // The last reader is for quick reads.
		return nil
	}
	most := q.readers
	if nowMs < q.sharedUntilMs.Load() {
		most = q.cores() - 1
	}
	if lane == largePages {
		most = min(most, q.readers-1-sparePages)
	}
	inLane := 0
	for _, turn := range q.running {
		if turn.lane == lane {
			inLane++
		}
	}
	return q.pop(lane, func(t work.Tenant, _ *Request) bool {
		return running < most || (inLane < max(1, most)+sparePages && !slices.Contains(q.running, readTurn{lane, t}))
	}, nowMs)
}

// pop charges the least that a read of the lane costs. The rest is known only when the read ends.
func (q *readQueue) pop(lane readLane, mayStart func(work.Tenant, *Request) bool, nowMs uint64) *Request {
	from := &q.lanes[lane]
	r, tenant, ok := from.Pop(mayStart)
	if !ok {
		return nil
	}
	r.noteTurn(from, nowMs)
	if lane == largePages {
		from.Charge(tenant, work.Millisecond)
	} else {
		from.Charge(tenant, work.Request)
	}
	return r
}

// noteTurn records for whom a request has waited in a queue that it has just left.
func (r *Request) noteTurn(in *work.Queue[*Request], nowMs uint64) {
	if nowMs >= r.queuedMs+leastNotedWaitMs {
		r.noteWaitFor(in.Heaviest(), nowMs-r.queuedMs)
	}
}

// end lets another page start.
func (q *readQueue) end(turn readTurn) {
	if turn.lane == noLane {
		return
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	at := slices.Index(q.running, turn)
	q.running = slices.Delete(q.running, at, at+1)
	if q.pages() > 0 {
		q.signal.notify()
	}
}

// charge adds the work that a response reports to its tenant's turns.
func (q *readQueue) charge(r *Request, response *kvpb.Response) {
	if response.Work == 0 || r.proposal != nil {
		return
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	q.lanes[r.lane].Charge(r.tenant, work.Units(response.Work))
}

// drain removes all waiting reads.
func (q *readQueue) drain() []*Request {
	q.mu.Lock()
	defer q.mu.Unlock()
	all := q.arrived
	q.arrived = nil
	for lane := range q.lanes {
		q.lanes[lane].Remove(func(r *Request) bool {
			all = append(all, r)
			return true
		})
	}
	return all
}

// laneOfRead judges a page by its limits. A page of changes counts as small, because nearly all of them are.
func (r *Request) laneOfRead() readLane {
	if !r.isPage() {
		return quickReads
	}
	ask := r.Call.GetScanPage()
	if ask == nil {
		ask = r.Call.GetPinPage().GetPage()
	}
	switch {
	case !r.isRead(), collection.CodeOf(r.Call.GetGet().GetOp()) == collection.NextPart:
		return smallPages
	case r.long, r.txnRead != nil:
		return largePages
	case ask != nil && bound(ask.Limit, maxPageRecords) > smallPageRecords && bound(ask.MaxBytes, maxPageBytes) > shortPageBytes:
		return largePages
	}
	return smallPages
}
