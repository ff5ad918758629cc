package fsm

import (
	"bytes"
	"cmp"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/effect"
	"github.com/miruvor/miruvor/shard/partition"
)

// Txns is the table of a shard's open transactions: its prepared parts with their locks, and its
// decisions. It is the one piece of a Machine that other goroutines may use.
//
// A read does not pass through the applier, and yet must not see the old value of a key whose
// transaction has committed elsewhere. The table is therefore ahead of the engine for locks and
// behind it for releases (X6):
//
//   - A lock is visible from Apply on, before its batch is committed and its TxnPrepare answered.
//   - A release is visible from Committed on, when the engine has the part's writes.
//
// Between its TxnFinish and Committed a part is *finished*. It still blocks readers, but no longer
// the machine's own commands, whose outcomes must not depend on where a batch ends (R38).
//
// Only the applier writes, under mu. It reads without mu.
type Txns struct {
	loaded   atomic.Bool
	locked   atomic.Bool // set while the field parts is not empty
	removals removals
	// lastWrite is the shard's version. Like the locks, it is updated before the engine commits the batch.
	lastWrite atomic.Uint64

	mu        sync.RWMutex
	parts     []*Part                 // the parts whose locks are not released yet, oldest first
	locks     map[string]*lock        // the oldest lock on each key
	prepared  map[command.TxnID]*Part // the parts that have had no TxnFinish yet
	partBytes int                     // the total size of the prepared parts
	commits   map[command.TxnID]*Decision
	aborts    map[command.TxnID]*Decision
}

// Part is a prepared part of a transaction. Its exported fields do not change.
type Part struct {
	command.Attempt
	// PreparedMs is the shard's time at the prepare.
	PreparedMs uint64
	// Hash is the hash of one of the part's keys.
	Hash partition.Hash

	data     []byte // the encoded TxnPrepare, as the engine stores it
	locks    []lock // sorted by key
	released atomic.Bool

	// Owned by the applier.
	persisted, finished bool
	level               level.Level // the shard's feature level when the part was prepared
}

// lock is the lock that a prepared transaction holds on one key.
type lock struct {
	key       string
	part      *Part
	next      *lock // next is the next younger lock on the same key. It is guarded like Txns.locks.
	exclusive bool
	// expiry is when the record under a shared lock expires. It is zero if the record never expires, or had expired
	// before the part was prepared.
	expiry uint64
}

// excludesReaders reports whether the lock blocks reads at the given time. An exclusive lock always does. A shared
// lock does once its record has expired: the lock's holder has seen the record alive, so no other transaction may
// find the record expired (X3).
func (l *lock) excludesReaders(nowMs uint64) bool {
	return l.exclusive || l.expiry != 0 && l.expiry <= nowMs
}

func (l *lock) blocker() Blocker {
	key := []byte(l.key)
	return Blocker{Part: l.part, Hash: partition.Of(key), key: key}
}

// Released reports whether the part's locks are gone and its writes, if any, are readable.
func (p *Part) Released() bool { return p.released.Load() }

// Keys is the number of keys that the part locks.
func (p *Part) Keys() int { return len(p.locks) }

// lockBytes is the approximate memory of one lock. It counts towards txnLimits, so changing it needs a new feature
// level.
const lockBytes = 128

// Bytes returns the approximate memory that the part holds.
func (p *Part) Bytes() int { return len(p.data) + lockBytes*len(p.locks) }

// locksFrom returns the part's locks on the given key and all later keys.
func (p *Part) locksFrom(start string) []lock {
	at, _ := slices.BinarySearchFunc(p.locks, start, func(l lock, key string) int { return cmp.Compare(l.key, key) })
	return p.locks[at:]
}

// Decision records whether an attempt at a transaction has committed. The deciding shard stores it, and it never
// changes.
type Decision struct {
	command.Attempt
	DecidedMs       uint64
	Committed, Else bool
	// Participants identifies the other shards of a committed transaction, by one key hash for each.
	Participants []partition.Hash
}

// Blocker is a prepared transaction whose lock makes a request wait.
type Blocker struct {
	Part *Part
	// Hash is the hash of the locked key.
	Hash partition.Hash
	key  []byte
}

// Lock describes the blocker to a router.
func (b Blocker) Lock() *effect.Lock {
	return &effect.Lock{Attempt: b.Part.Attempt, PreparedMs: b.Part.PreparedMs, Hash: b.Hash, Key: b.key}
}

// Loaded reports whether the machine has read the table from its space. Until then the table is empty, even if the
// space holds locks.
func (t *Txns) Loaded() bool { return t.loaded.Load() }

// Locked reports whether any key is locked. It costs one atomic load.
func (t *Txns) Locked() bool { return t.locked.Load() }

// LastRemoval returns a version since which a key has not been removed. That version stands in for the version of an
// absent key. Call LastRemoval after reading the key from the engine (X12).
func (t *Txns) LastRemoval(key []byte) uint64 { return t.removals.last(key) }

// LastWrite returns an upper bound on the versions of all readable writes (X12).
func (t *Txns) LastWrite() uint64 { return t.lastWrite.Load() }

// BlockingRead appends to the given slice the prepared transactions for which a read of a key must wait. The argument
// nowMs is the shard's time.
func (t *Txns) BlockingRead(key []byte, nowMs uint64, into []Blocker) []Blocker {
	t.mu.RLock()
	defer t.mu.RUnlock()
	for l := t.locks[string(key)]; l != nil; l = l.next {
		if l.excludesReaders(nowMs) {
			into = append(into, l.blocker())
		}
	}
	return into
}

// BlockingRange is BlockingRead for all keys in [start, end), present or absent. An empty bound is
// open. It appends each part once.
func (t *Txns) BlockingRange(start, end []byte, nowMs uint64, into []Blocker) []Blocker {
	t.mu.RLock()
	defer t.mu.RUnlock()
	from, to := string(start), string(end)
	for _, p := range t.parts {
		locks := p.locksFrom(from)
		for i := 0; i < len(locks) && below(locks[i].key, to); i++ {
			if locks[i].excludesReaders(nowMs) {
				into = append(into, locks[i].blocker())
				break
			}
		}
	}
	return into
}

// below reports whether a key precedes an upper bound, which is open if it is empty.
func below(key, end string) bool { return end == "" || key < end }

// Part returns the prepared part of an attempt, or nil if there is none or it has been finished. A finished part
// blocks no new command.
func (t *Txns) Part(id command.TxnID) *Part {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return t.prepared[id]
}

// Parts returns the prepared transactions that still hold locks in this shard, oldest first.
func (t *Txns) Parts() []*Part {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return slices.Clone(t.parts)
}

// commitsUntil returns the decisions to commit that were made at or before the given time, oldest first.
func (t *Txns) commitsUntil(ms uint64) (found []*Decision) {
	t.mu.RLock()
	for _, d := range t.commits {
		if d.DecidedMs <= ms {
			found = append(found, d)
		}
	}
	t.mu.RUnlock()
	slices.SortFunc(found, func(a, b *Decision) int {
		return cmp.Or(cmp.Compare(a.DecidedMs, b.DecidedMs), bytes.Compare(a.ID[:], b.ID[:]))
	})
	return found
}

// TxnCounts is the size of a shard's table of open transactions.
type TxnCounts struct{ Parts, Commits, Aborts, PartBytes int }

// Counts returns the size of the table without scanning it.
func (t *Txns) Counts() TxnCounts {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return TxnCounts{Parts: len(t.parts), Commits: len(t.commits), Aborts: len(t.aborts), PartBytes: t.partBytes}
}

// List answers a request for the open transactions, with their ages at nowMs.
func (t *Txns) List(shard ident.ShardID, nowMs uint64, r *kvpb.OpenTxnsRequest) *kvpb.OpenTxnsResponse {
	counts := t.Counts()
	list := &kvpb.OpenTxnsResponse{Parts: uint32(counts.Parts), Commits: uint32(counts.Commits)}
	until := uint64(command.MaxTime)
	if r.GetMinAgeMs() > 0 {
		until = nowMs - min(nowMs, r.MinAgeMs)
	}
	var open []listed
	for _, p := range t.Parts() {
		if p.PreparedMs <= until {
			open = append(open, listed{sinceMs: p.PreparedMs, part: p})
		}
	}
	for _, d := range t.commitsUntil(until) {
		open = append(open, listed{sinceMs: d.DecidedMs, commit: d})
	}
	slices.SortStableFunc(open, func(a, b listed) int { return cmp.Compare(a.sinceMs, b.sinceMs) })
	for i := range min(len(open), int(cmp.Or(r.GetLimit(), maxListed)), maxListed) {
		list.Txns = append(list.Txns, open[(int(r.GetSkip())+i)%len(open)].message(shard, nowMs))
	}
	return list
}

// listed is an item in the answer of List: a prepared part, or a decision to commit.
type listed struct {
	sinceMs uint64
	part    *Part
	commit  *Decision
}

func (l listed) message(shard ident.ShardID, nowMs uint64) *kvpb.OpenTxn {
	m := &kvpb.OpenTxn{Shard: uint64(shard), AgeMs: nowMs - min(nowMs, l.sinceMs)}
	var a command.Attempt
	if p := l.part; p != nil {
		a = p.Attempt
		m.Hashes, m.Keys, m.Bytes = []uint32{uint32(p.Hash)}, uint32(p.Keys()), uint64(p.Bytes())
	} else {
		a = l.commit.Attempt
		m.Committed, m.ElseBranch = true, l.commit.Else
		for _, hash := range l.commit.Participants {
			m.Hashes = append(m.Hashes, uint32(hash))
		}
	}
	m.Attempt = &kvpb.TxnAttempt{Id: a.ID[:], Home: uint32(a.Home), LimitMs: a.Limit}
	return m
}

// The methods below belong to the applier.

func newTxns(version uint64) *Txns {
	t := &Txns{
		locks: map[string]*lock{}, prepared: map[command.TxnID]*Part{},
		commits: map[command.TxnID]*Decision{}, aborts: map[command.TxnID]*Decision{},
	}
	t.removals.start = version
	t.lastWrite.Store(version)
	return t
}

// addPart publishes the locks of a part.
func (t *Txns) addPart(p *Part) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for i := range p.locks {
		t.lock(&p.locks[i])
	}
	t.parts = append(t.parts, p)
	t.prepared[p.ID] = p
	t.partBytes += p.Bytes()
	t.locked.Store(true)
}

// finishPart makes a part's locks stop blocking the machine's own commands. The locks still block readers until
// Txns.release is called.
func (t *Txns) finishPart(p *Part) {
	t.mu.Lock()
	defer t.mu.Unlock()
	p.finished = true
	delete(t.prepared, p.ID)
	t.partBytes -= p.Bytes()
}

// release removes the locks of finished parts.
func (t *Txns) release(finished []*Part) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, p := range finished {
		for i := range p.locks {
			t.unlock(&p.locks[i])
		}
		p.released.Store(true)
	}
	t.parts = slices.DeleteFunc(t.parts, (*Part).Released)
	t.locked.Store(len(t.parts) > 0)
}

func (t *Txns) lock(l *lock) {
	last := t.locks[l.key]
	if last == nil {
		t.locks[l.key] = l
		return
	}
	for last.next != nil {
		last = last.next
	}
	last.next = l
}

func (t *Txns) unlock(l *lock) {
	switch before := t.locks[l.key]; {
	case before != l:
		for before.next != l {
			before = before.next
		}
		before.next = l.next
	case l.next != nil:
		t.locks[l.key] = l.next
	default:
		delete(t.locks, l.key)
	}
	l.next = nil // unlink the lock, because a waiting request may still refer to its Part
}

// decision returns the stored decision on an attempt at a transaction, or nil.
func (t *Txns) decision(id command.TxnID) *Decision { return cmp.Or(t.commits[id], t.aborts[id]) }

func (t *Txns) addDecision(d *Decision) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if d.Committed {
		t.commits[d.ID] = d
	} else {
		t.aborts[d.ID] = d
	}
}

func (t *Txns) removeDecision(d *Decision) {
	t.mu.Lock()
	defer t.mu.Unlock()
	delete(t.commits, d.ID)
	delete(t.aborts, d.ID)
}
