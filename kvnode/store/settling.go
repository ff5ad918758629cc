package store

import (
	"math"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/command"
)

// settling holds a leader's responses until enough followers have synced what they acknowledge or show (R93). The
// response syncer has waited for the leader's own sync before. It is safe for concurrent use.
//
// A response knows the last batch of the applier that it may depend on (see unsyncedWrites), and followers report log
// indexes. The list of unsettled runs translates between them. Each replica has its own list, so that a shard whose
// followers are stuck stops no other.
//
// Invariants:
//
//   - A run is listed before its first write is committed to the engine. So a read that has seen a write finds its run,
//     unless that is settled.
//   - A new leader lists all entries of earlier terms as one run of batch 0, which every response depends on.
//   - On a replica that does not lead, nothing counts as settled. That is the zero value.
type settling struct {
	// firstBatch is the batch of runs[0], or MaxUint64 if a leader has none. It spares most reads the lock.
	firstBatch atomic.Uint64
	// awaited is the highest index for which the worker is known to have asked the followers.
	awaited atomic.Uint64

	mu sync.Mutex
	// Only the worker writes these, so it may read them without the lock. "term" is the one in which the replica leads,
	// or 0. Enough followers have synced the entries up to "synced".
	term, synced uint64
	runs         []unsettledRun
	// The store's limit on unanswered requests bounds "held".
	held []heldResponse
}

type unsettledRun struct {
	batch   uint64 // the applier's batch with the run's first write
	index   uint64 // the run's last entry
	sinceMs uint64 // when it was applied, by Config.Raft.Elapsed
}

// settlePoint is an entry that must be settled before a response is sent.
type settlePoint struct {
	replica *replicaHandle
	index   uint64
}

// awaitsMajority reports whether the replica, as a leader, must hold responses until they are settled. The rule in the
// log binds every leader (R96). The store's own plan applies even before that, so that no write escapes meanwhile.
func (s *Store) awaitsMajority(h *replicaHandle) bool {
	return h.majoritySync() != command.MajorityOff || (s.Durability.wantsMajority() && h.level.load() >= level.MajoritySync)
}

// begin starts a leadership.
func (s *settling) begin(term, inherited, nowMs uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.term, s.runs = term, append(s.runs[:0], unsettledRun{index: inherited, sinceMs: nowMs})
	s.dropSettledRuns()
}

// end is called when the replica no longer leads, and so gets no more reports. It fails the held responses.
func (s *settling) end() {
	s.mu.Lock()
	held := s.held
	s.term, s.runs, s.held = 0, nil, nil
	s.firstBatch.Store(0)
	s.awaited.Store(0)
	s.mu.Unlock()
	for i := range held {
		held[i].abandon(kvpb.Reason_REASON_NOT_LEADER)
	}
}

// add lists a run that the applier is about to apply.
func (s *settling) add(batch, index uint64, now func() uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch n := len(s.runs); {
	case s.term == 0, index <= s.synced, n > 0 && index <= s.runs[n-1].index:
	case n == maxUnsettledRuns, n > 0 && s.runs[n-1].batch == batch:
		s.runs[n-1].index = index
	default:
		s.runs = append(s.runs, unsettledRun{batch, index, now()})
		s.firstBatch.Store(s.runs[0].batch)
	}
}

// needs returns the index that must be settled before a client may see the batch, or 0 if there is none.
func (s *settling) needs(batch uint64) (index uint64) {
	if batch < s.firstBatch.Load() {
		return 0
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.term == 0 {
		return math.MaxUint64
	}
	for i := 0; i < len(s.runs) && s.runs[i].batch <= batch; i++ {
		index = s.runs[i].index
	}
	return index
}

// hold takes over a response that waits for h.awaits. It returns false if that entry is settled.
func (s *settling) hold(h *heldResponse) bool {
	s.mu.Lock()
	settled := h.awaits.index <= s.synced
	deposed := s.term == 0 || h.awaits.index == math.MaxUint64
	if !settled && !deposed {
		s.held = append(s.held, *h)
	}
	s.mu.Unlock()
	switch {
	case settled:
	case deposed:
		h.abandon(kvpb.Reason_REASON_NOT_LEADER)
	default:
		h.awaits.request(h.request.store)
	}
	return !settled
}

// advance records that enough followers have synced up to the index. It appends the responses that have waited for no
// more than that to "ready".
func (s *settling) advance(index uint64, ready []heldResponse) []heldResponse {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.synced = index
	s.dropSettledRuns()
	return s.take(ready, func(h *heldResponse) bool { return h.awaits.index <= index })
}

// takeLate appends the responses whose deadlines have passed to "late".
func (s *settling) takeLate(late []heldResponse) []heldResponse {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.take(late, func(h *heldResponse) bool { return h.request.late() })
}

func (s *settling) take(taken []heldResponse, goes func(*heldResponse) bool) []heldResponse {
	kept := s.held[:0]
	for i := range s.held {
		if h := &s.held[i]; goes(h) {
			taken = append(taken, *h)
		} else {
			kept = append(kept, *h)
		}
	}
	clear(s.held[len(kept):])
	s.held = kept
	return taken
}

func (s *settling) dropSettledRuns() {
	s.runs = slices.DeleteFunc(s.runs, func(r unsettledRun) bool { return r.index <= s.synced })
	if len(s.runs) == 0 {
		s.firstBatch.Store(math.MaxUint64)
	} else {
		s.firstBatch.Store(s.runs[0].batch)
	}
}

// ageMs returns for how long the oldest run after the index has been unsettled, or 0 if there is none.
func (s *settling) ageMs(after, nowMs uint64) uint64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, r := range s.runs {
		if r.index > after {
			return nowMs - min(nowMs, r.sinceMs)
		}
	}
	return 0
}

// mayQuiesce reports whether no response is held. If so, it frees the memory of the list, since a store may have ten
// thousand replicas.
func (s *settling) mayQuiesce() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.held) > 0 {
		return false
	}
	s.held = nil
	return true
}

// request makes the leader ask its followers to sync the entry, unless it has done so when it proposed the entry.
func (p settlePoint) request(store *Store) {
	if s := &p.replica.settling; p.index != math.MaxUint64 && p.index > s.awaited.Load() {
		s.awaited.Store(p.index)
		store.workerOf(p.replica.shard).inbox.post(p)
	}
}

func (p settlePoint) handle(w *worker) {
	if h := p.replica; w.replicas[h.shard] == h {
		h.raft.SyncLag().Await(p.index)
		w.touch(h)
	}
}
