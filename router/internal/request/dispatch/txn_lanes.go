package dispatch

import (
	"slices"
	"sync"
	"time"

	"github.com/miruvor/miruvor/internal/security/access"
	"github.com/miruvor/miruvor/internal/work"
	"github.com/miruvor/miruvor/shard/command"
)

const (
	// maxUnshared is how many transactions of one lane may be under way before further ones wait to share a commit.
	// With fewer clients, the wait would cost more than the sharing saves.
	maxUnshared = 8
	// maxLaneWait exceeds the time of a commit on a busy cluster, and is short beside that of an election.
	maxLaneWait    = 100 * time.Millisecond
	maxSharedBytes = 1 << 20
	// maxSharedAnswerBytes leaves a margin, because the size is an estimate. A larger response than command.MaxOutcome
	// is not stored for retries (T4).
	maxSharedAnswerBytes = command.MaxOutcome / 2
	// loneReads is how many reads run alone for each member of a shared read that has failed. Beside frequent writes,
	// a shared read has so many keys that one of them nearly always changes.
	loneReads = 32
)

// txnLanes decides which transactions form a [sharedTxn], and when it starts (X68).
//
// The shared transactions of a lane start in the order of their arrival. Each waits, and takes further members, while
// one under way locks one of its keys, or while many members are under way and it has room. A lone client thus never
// waits.
//
// It is safe for concurrent use. Transactions start outside its lock.
type txnLanes struct {
	always bool // see Config.AlwaysShare

	mu    sync.Mutex
	lanes map[laneID]*lane // only the lanes that have transactions
}

// laneID identifies the transactions that may share one. Their clients have the same permissions and quotas.
type laneID struct {
	tenant                         work.Tenant
	login                          access.Login
	writes, rollsBack, hasVersions bool
}

type lane struct {
	unshared         int // see maxUnshared
	waiting, running []*sharedTxn
	// These count the members of "running", and their operations on each key.
	members int
	locks   map[keySum]int
	// loneReads is how many of the next reads share nothing.
	loneReads int
}

// keySum is a hash of a whole key. A collision only causes a wait.
type keySum uint64

// add puts a transaction into its lane, and returns the shared transactions that must start now.
func (q *txnLanes) add(id laneID, m member) (due []*sharedTxn) {
	q.mu.Lock()
	defer q.mu.Unlock()
	l := q.lanes[id]
	if l == nil {
		l = &lane{unshared: maxUnshared, locks: map[keySum]int{}}
		if q.always {
			l.unshared = 1
		}
		q.lanes[id] = l
	}
	if n := len(l.waiting); n > 0 && l.loneReads == 0 && l.waiting[n-1].takes(m) {
		l.waiting[n-1].add(m)
		return nil
	}
	s := &sharedTxn{lane: id}
	s.add(m)
	if l.loneReads > 0 {
		l.loneReads--
		l.run(s)
		return []*sharedTxn{s}
	}
	l.waiting = append(l.waiting, s)
	due = l.takeDue()
	if len(l.waiting) > 0 {
		s.timer = time.AfterFunc(maxLaneWait, func() { startAll(q.stopWaiting(s)) })
	}
	return due
}

// stopWaiting takes the transactions under way as stuck, so that nothing waits for them any longer.
func (q *txnLanes) stopWaiting(s *sharedTxn) (due []*sharedTxn) {
	q.mu.Lock()
	defer q.mu.Unlock()
	l := q.lanes[s.lane]
	for l != nil && slices.Contains(l.waiting, s) {
		l.running, l.members = nil, 0
		clear(l.locks)
		due = append(due, l.takeDue()...)
	}
	return due
}

// end removes a transaction that has its result, and returns those that must start now.
func (q *txnLanes) end(s *sharedTxn, failed bool) (due []*sharedTxn) {
	q.mu.Lock()
	defer q.mu.Unlock()
	l := q.lanes[s.lane]
	if l == nil || !slices.Contains(l.running, s) {
		return nil
	}
	l.running = slices.DeleteFunc(l.running, func(other *sharedTxn) bool { return other == s })
	l.members -= len(s.members)
	for _, key := range s.locks {
		l.locks[key]--
		if l.locks[key] == 0 {
			delete(l.locks, key)
		}
	}
	if failed && !s.lane.writes {
		l.loneReads = loneReads * len(s.members)
	}
	due = l.takeDue()
	if len(l.running) == 0 {
		delete(q.lanes, s.lane)
	}
	return due
}

func (l *lane) takeDue() (due []*sharedTxn) {
	for len(l.waiting) > 0 {
		s, isFull := l.waiting[0], len(l.waiting) > 1
		if (l.members >= l.unshared && !isFull) || slices.ContainsFunc(s.locks, func(key keySum) bool { return l.locks[key] > 0 }) {
			break
		}
		if s.timer != nil {
			s.timer.Stop()
		}
		l.waiting = slices.Delete(l.waiting, 0, 1)
		l.run(s)
		due = append(due, s)
	}
	return due
}

func (l *lane) run(s *sharedTxn) {
	l.running = append(l.running, s)
	l.members += len(s.members)
	for _, key := range s.locks {
		l.locks[key]++
	}
}

// takes reports whether s has room for m. Their deadlines must be close, because all members get the earliest.
func (s *sharedTxn) takes(m member) bool {
	return s.ops+len(m.ops) <= command.MaxBatch && s.bytes+m.flight.bytes <= maxSharedBytes && s.answerBytes+m.answerBytes <= maxSharedAnswerBytes &&
		m.flight.deadline.Sub(s.members[0].flight.deadline).Abs() <= maxLaneWait
}

func (s *sharedTxn) add(m member) {
	s.members, s.locks = append(s.members, m), append(s.locks, m.locks...)
	s.ops += len(m.ops)
	s.bytes += m.flight.bytes
	s.answerBytes += m.answerBytes
}
