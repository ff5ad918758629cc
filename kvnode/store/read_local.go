package store

import (
	"sync"
	"sync/atomic"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/kvnode/store/watchdog"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/keys"
)

// LocalReads serves reads on the goroutines of a router in the store's process (R82). It is safe for concurrent use.
//
// A leader with a lease can read without sending any message. Most of a read's cost is then in switching goroutines:
// from the router to the worker, then to a reader, then back. A local read avoids these switches. It takes three
// steps, and stays correct however long the process stalls between them:
//
//  1. Begin does the worker's part. It finds the shard's leaderRecord, and checks that the lease was granted. Only
//     then does it look at the replica's state, such as the epoch and the locks. The order matters: before the lease
//     is granted, the leader may not have applied what earlier leaders acknowledged.
//  2. Run does the reader's part, with the same code.
//  3. Finish checks that the lease holds (R17), that the term has not changed (R12b), and that the result depends on
//     no write that must be synced or settled first (R14, R93).
//
// A local read never waits and never fails. It declines instead, without any effect, and the router then passes the
// request to Store.Submit. A local read uses only what the engine has in memory, and takes no lock that a worker
// needs (R83).
type LocalReads struct {
	store *Store
	// wanted is set when a router in this process first tries to read through LocalReads. Until then the workers
	// leave the field "leaders" empty, to avoid needless work.
	wanted  atomic.Bool
	leaders leaderRecords
	// Each local read occupies one of these slots while it runs. That limits the number of concurrent reads, and so
	// their memory. The disk watchdog checks the slots for reads that hang.
	slots  []LocalRead
	served prometheus.Counter
}

// LocalRead holds the state of one read that runs directly on a router's goroutine. It is reused for later reads.
type LocalRead struct {
	reads *LocalReads
	// inUse is held from Begin to Finish, and guards the fields below.
	inUse   sync.Mutex
	step    watchdog.Step
	leader  *leaderRecord
	request Request
	// These fields are reused for each get, to avoid allocations.
	engineKey [1][]byte
	found     func(int, []byte, bool)
}

func newLocalReads(s *Store) *LocalReads {
	p := &LocalReads{store: s, slots: make([]LocalRead, s.config.Readers)}
	p.leaders.byWorker = make([][]*replicaHandle, s.config.Workers)
	for i := range p.slots {
		l := &p.slots[i]
		l.reads = p
		l.found = func(_ int, value []byte, ok bool) { l.request.found = l.request.get(value, ok) }
	}
	p.served = promauto.With(s.config.Metrics).NewCounter(prometheus.CounterOpts{
		Name: "miruvor_store_local_reads_total",
		Help: "Leased reads that the router in this process has run itself, without the store's queues.",
	})
	return p
}

// Read serves a Get, a Fetch or a FetchNodes. It returns nil if the request must go through Store.Submit instead.
// Read neither changes nor retains the request, and the caller owns the response.
func (p *LocalReads) Read(call *kvpb.Request) *kvpb.Response {
	l := p.Begin(call)
	if l == nil {
		return nil
	}
	l.Run()
	return l.Finish()
}

// Begin is the first step of Read. It returns nil if the read cannot be served locally. Otherwise the caller must
// call Finish on the result.
func (p *LocalReads) Begin(call *kvpb.Request) *LocalRead {
	if !p.wanted.Load() {
		p.wanted.Store(true)
	}
	leader := p.leaders.find(ident.ShardID(call.GetTarget().GetShard()))
	if leader == nil || (call.GetGet() == nil && call.GetFetch() == nil && call.GetFetchNodes() == nil) {
		return nil
	}
	l := p.takeSlot()
	if l == nil {
		return nil
	}
	// Take a reference to the replica's data only now that takeSlot has locked l.inUse. LocalReads.close uses that
	// mutex to wait until all reads have released their references. It could miss a reference that was taken without
	// the mutex.
	if !leader.tryRetain() {
		l.inUse.Unlock()
		return nil
	}
	l.step.Begin()
	l.leader = leader
	r := &l.request
	r.Call, r.store, r.replica, r.reader = call, p.store, leader.replica, &l.step
	r.reservation.local = true
	if !leader.lease.Granted() || !l.admit() || !l.confirm() {
		l.release()
		return nil
	}
	return l
}

func (p *LocalReads) takeSlot() *LocalRead {
	for i := range p.slots {
		if p.slots[i].inUse.TryLock() {
			return &p.slots[i]
		}
	}
	return nil
}

// admit reports whether the read may be served locally. It is at least as strict as worker.admit, except that it
// ignores the limits on queues.
func (l *LocalRead) admit() bool {
	r, h, s := &l.request, l.leader.replica, l.reads.store
	switch {
	case s.faulted.Load(), s.watchdog.Verdict() == watchdog.Hung:
		return false
	case h.checkEpoch(r.Call.Target.Epoch) != nil, h.belowFloor():
		return false
	case h.status.Load().suspension != suspension{}:
		return false
	case r.prepare() != nil, r.isPage():
		return false
	}
	return h.checkRead(r) == nil
}

// confirm prepares the read, and reports whether it may proceed. It takes the same steps as worker.confirm, in the
// same order.
//
// The result is false if a transaction has locked any key of the shard, even an unrelated key. Looking up a specific
// key would need the lock table's mutex, and a LocalRead must never wait.
func (l *LocalRead) confirm() bool {
	r := &l.request
	r.read.Term, r.read.View = l.leader.term, &l.leader.view
	r.at = r.replica.readTime(readTime{}).of(r.Call)
	if r.txnRead != nil {
		*r.txnRead = txnRead{version: r.replica.version.Load(), locks: l.leader.locks}
	}
	return !l.leader.locks.Locked()
}

// Run reads from the engine. It reports no error, not even for damaged data, but makes Finish return nil. The router
// then repeats the request through Store.Submit, which handles the error.
func (l *LocalRead) Run() {
	var err error
	switch r := &l.request; {
	case r.txnRead != nil:
		r.found, err = r.fetch(r.Call.GetFetch())
	case r.Call.GetFetchNodes() != nil:
		r.found, err = r.fetchNodes(r.Call.GetFetchNodes())
	case r.readsCollection():
		r.found, err = r.getWithOp(r.Call.GetGet())
	default:
		l.engineKey[0] = keys.AppendData(l.engineKey[0][:0], r.Call.GetGet().Key)
		err = r.read.View.GetMany(l.engineKey[:], l.found)
	}
	if err != nil {
		l.request.found = nil
	}
}

// Finish returns the response, or nil if the request must go through Store.Submit instead. The LocalRead must not be
// used afterwards.
func (l *LocalRead) Finish() *kvpb.Response {
	defer l.release()
	r, s := &l.request, l.reads.store
	switch {
	case r.found == nil, r.found == reservationPending, r.found == chunksPending, r.found.GetError() != nil:
		return nil
	case r.found == expiryPending, r.reaps != nil:
		return nil
	case !l.leader.lease.Holds(s.config.Boottime()), r.outlastedItsTerm():
		return nil
	}
	if h, waits := r.hold(r.found); waits && !h.isDurable() {
		return nil
	}
	if _, closed := r.closedGate(); closed {
		return nil
	}
	l.account()
	return r.found
}

// account updates the same metrics, costs and statistics as a read that goes through Store.Submit.
func (l *LocalRead) account() {
	r, s := &l.request, l.reads.store
	if !l.leader.used.Load() {
		l.leader.used.Store(true)
	}
	r.bytes = int64(r.Call.SizeVT()) + requestOverhead
	r.reportCost(r.found)
	r.replica.served.count(r)
	s.recency.noteUses(r, s.config.Raft.Elapsed())
	s.activity.note()
	s.metrics.leasedReads.Inc()
	l.reads.served.Inc()
}

func (l *LocalRead) release() {
	l.request.releaseReservation()
	l.leader.release()
	l.leader, l.request = nil, Request{}
	l.step.End()
	l.inUse.Unlock()
}

// close waits for the reads in progress. Later calls of Read return nil. The workers must have ended.
func (p *LocalReads) close() {
	p.leaders.close()
	for i := range p.slots {
		p.slots[i].inUse.Lock()
		defer p.slots[i].inUse.Unlock()
	}
}
