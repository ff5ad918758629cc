package verdict

import (
	"errors"
	"fmt"
	"sync"
	"time"
)

// leastJump tells a jump from revisions that no client has seen. A jump passes 100 revisions for each millisecond since the
// previous one, and the clients leave at most a few writes unanswered.
const leastJump = 1000

// leaseSlack is the tolerance between the clocks of the test and of the shard.
const leaseSlack = 300 * time.Millisecond

// Change is what one revision of an etcd has done. The workload changes one key in each revision, and never writes a value twice.
type Change struct {
	Revision int64
	Key      string
	Value    string // empty for a deletion
}

// Cause says whether an etcd had a reason to jump.
type Cause int

// A split can hide whether the shard was also recovered.
const (
	NoCause Cause = iota
	PossibleCause
	CertainCause
)

// Etcd checks the revisions, watches and leases of one etcd, in periods that each end with [Etcd.EndPeriod]. The rules for
// revisions hold across periods, and even if writes are lost. It is safe for concurrent use.
type Etcd struct {
	mu        sync.Mutex
	changes   map[int64]Change
	written   map[int64]bool // the revisions of acknowledged writes
	highest   int64
	violation error

	// These fields describe the present period.
	jump      string
	compacted bool
	broken    error                // why a watch has ended, other than by a compaction
	passed    error                // set if a watch has passed a skip
	leased    map[string]time.Time // until when each key's lease must last
	early     error
}

// NewEtcd begins at a revision that the etcd has reported.
func NewEtcd(revision int64) *Etcd {
	return &Etcd{changes: map[int64]Change{}, written: map[int64]bool{}, highest: revision, leased: map[string]time.Time{}}
}

// Highest returns the highest revision that any client has seen. Take it before a call, as the "before" of its reply.
func (e *Etcd) Highest() int64 {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.highest
}

// Read notes the reply to a call that has changed nothing, with the keys that it has returned.
func (e *Etcd) Read(before, revision int64, keys ...Change) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if revision < before {
		e.fail("the revision goes back from %d to %d", before, revision)
	}
	e.reach(revision)
	for _, c := range keys {
		e.note(c)
	}
}

// Wrote notes an acknowledged change.
func (e *Etcd) Wrote(before int64, c Change) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if c.Revision <= before || e.written[c.Revision] {
		e.fail("revision %d is given twice: the write of %s got it, and began after revision %d", c.Revision, c.Key, before)
	}
	e.written[c.Revision] = true
	e.note(c)
}

// Event notes an event of a watch of all keys, which has had every change up to the revision "after".
func (e *Etcd) Event(after int64, c Change, now time.Time) {
	e.mu.Lock()
	defer e.mu.Unlock()
	_, missed := e.changes[after+1]
	if c.Revision > after+leastJump && !missed {
		e.passed = fmt.Errorf("a watch gets revision %d after %d, and no store has restarted", c.Revision, after)
	} else if c.Revision != after+1 {
		e.fail("a watch gets revision %d after %d", c.Revision, after)
	}
	e.note(c)
	if c.Value == "" {
		e.expire(c.Key, now)
	}
}

// Compacted notes that a watch has ended as compacted. The workload compacts only below its watches, so that needs a jump.
func (e *Etcd) Compacted() {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.compacted = true
}

// Broken notes that a watch has ended in another way.
func (e *Etcd) Broken(err error) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.broken = fmt.Errorf("a watch has ended: %w", err)
}

// Leased notes that a key's lease must last until a time. The zero time withdraws that, before a revocation.
func (e *Etcd) Leased(key string, until time.Time) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.leased[key] = until
}

// Expired notes that the etcd no longer knows a key's lease.
func (e *Etcd) Expired(key string, now time.Time) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.expire(key, now)
}

// Violation returns the first broken rule that no fault excuses.
func (e *Etcd) Violation() error {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.violation
}

// Period describes the faults since the previous period.
type Period struct {
	Jump Cause
	// Restored excuses the end of a watch. Lossy, for lost writes, and Skewed, for wrong clocks, excuse that of a lease.
	Restored, Lossy, Skewed bool
	// Restarted says that a store has restarted. Like a step of its clock, that can make the etcd skip revisions.
	Restarted bool
}

// EndPeriod judges a period, and reports whether the revision has jumped in it. A reply must have been noted since its faults.
func (e *Etcd) EndPeriod(p Period) (jumped bool, err error) {
	e.mu.Lock()
	defer e.mu.Unlock()
	jumped, err = e.jump != "", e.violation
	maySkip := p.Restarted || p.Skewed
	switch {
	case e.passed != nil && !maySkip:
		err = errors.Join(err, e.passed)
	case e.compacted && p.Jump == NoCause && maySkip:
		err = errors.Join(err, errors.New("a watch has ended as compacted without a recovery or restore"))
	case jumped && p.Jump == NoCause && !maySkip:
		err = errors.Join(err, fmt.Errorf("the revision jumps %s without a recovery or restore", e.jump))
	case !jumped && p.Jump == CertainCause:
		err = errors.Join(err, fmt.Errorf("the revision is %d, and has not jumped after a recovery or restore", e.highest))
	case !jumped && e.compacted:
		err = errors.Join(err, errors.New("a watch has ended as compacted without a jump"))
	}
	if !p.Restored {
		err = errors.Join(err, e.broken)
	}
	if !p.Lossy && !p.Skewed {
		err = errors.Join(err, e.early)
	}
	e.jump, e.compacted, e.broken, e.passed, e.early = "", false, nil, nil, nil
	clear(e.leased)
	return jumped, err
}

// CheckCopy checks the first reply of a restored or promoted copy of the etcd. "before" is from before the copy was made.
func (e *Etcd) CheckCopy(before, revision int64, keys []Change) error {
	e.mu.Lock()
	defer e.mu.Unlock()
	if revision <= before+leastJump {
		return fmt.Errorf("the copy is at revision %d, and has not jumped above %d", revision, before)
	}
	for _, c := range keys {
		if known, ok := e.changes[c.Revision]; ok && known != c {
			return fmt.Errorf("the copy has %+v in place of %+v", c, known)
		}
	}
	return nil
}

func (e *Etcd) note(c Change) {
	if known, ok := e.changes[c.Revision]; ok && known != c {
		e.fail("revision %d is given twice: to %+v and to %+v", c.Revision, known, c)
	}
	e.changes[c.Revision] = c
	e.reach(c.Revision)
}

func (e *Etcd) reach(revision int64) {
	if revision > e.highest+leastJump {
		e.jump = fmt.Sprintf("from %d to %d", e.highest, revision)
	}
	e.highest = max(e.highest, revision)
}

func (e *Etcd) expire(key string, now time.Time) {
	if left := e.leased[key].Sub(now); left > leaseSlack {
		e.early = fmt.Errorf("the lease of %s has ended %v early", key, left)
	}
}

func (e *Etcd) fail(format string, args ...any) {
	if e.violation == nil {
		e.violation = fmt.Errorf(format, args...)
	}
}
