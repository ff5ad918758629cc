package fsm

import (
	"bytes"
	"cmp"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/keyspace"
	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/effect"
	"github.com/miruvor/miruvor/shard/partition"
)

// Txns is the table of a shard's open transactions. It holds the prepared transactions with their locks, and the
// decisions to commit or abort. It is the only piece of a Machine that other goroutines may use.
//
// A transaction commits on another shard before its writes reach this shard's engine. In between, reads must not
// return the old values, so they check the locks (X6). A lock goes through three stages:
//   - Machine.Apply creates it, before the TxnPrepare is answered.
//   - After TxnFinish, it blocks only readers. If it still blocked commands in the log, their outcomes would depend
//     on when each replica commits its batch (R38).
//   - Machine.Committed removes it, once the engine has the transaction's writes.
//
// Only the goroutine that applies entries changes the table. That goroutine holds mu for writing, but reads without
// mu.
type Txns struct {
	// Absences has its own rules of access.
	Absences Absences

	loaded   atomic.Bool
	locked   atomic.Bool // set while any transaction holds locks in this shard
	removals removals
	// lastWrite is the version of the shard's newest write. It is updated before the engine commits that write.
	lastWrite atomic.Uint64

	mu        sync.RWMutex
	parts     []*Part                 // the transactions that still hold locks, oldest first
	locks     map[string]*lock        // the oldest lock on each key
	prepared  map[command.TxnID]*Part // the transactions that still await their TxnFinish
	partBytes int                     // the total size of the prepared transactions
	wideBytes int                     // the share of partBytes that wide attempts have
	commits   map[command.TxnID]*Decision
	aborts    map[command.TxnID]*Decision

	// ranged has the prepared transactions that lock ranges, oldest first. Readers wait only for those of flushes.
	ranged []*Part
	// flushes has the parts with IsFlush that still hold their locks.
	flushes []*Part
}

// Part is this shard's part of a prepared transaction over several shards. It holds the operations to run here, and
// the locks on their keys. The exported fields never change.
type Part struct {
	command.Attempt
	// PreparedMs is the time on the shard's clock at which the transaction was prepared.
	PreparedMs uint64
	// Hash is a hash of this shard. It is that of one of the transaction's keys, unless the part has a range.
	Hash partition.Hash
	// IsFlush says that the part deletes the keys in its ranges, on which it holds an exclusive lock (X62).
	IsFlush bool

	data     []byte        // the encoded TxnPrepare, as the engine stores it
	locks    []lock        // sorted by key
	spans    command.Spans // the ranges on which the part holds a lock
	released atomic.Bool

	// Only the goroutine that applies the shard's entries may use the following fields.
	persisted, finished bool
	level               level.Level // the shard's feature level when the transaction was prepared
	nowMs               uint64      // the time at which it runs: PreparedMs, or that of its freeze
	// emptyBelow saves a flush from passing the tombstones of its earlier steps. No outcome depends on it.
	emptyBelow string
}

// lock is the lock that a prepared transaction holds on one key.
type lock struct {
	key       string
	part      *Part
	next      *lock // next links the locks on one key, from oldest to newest. It is guarded by Txns.mu.
	exclusive bool
	// isBound says that the key is only the place where a locked range begins, and so may hash into another shard.
	isBound bool
	// expiry is the time from which a shared lock blocks readers too. That is when the key, or one of its Redis hash
	// fields, expires. Readers would otherwise see data vanish while the transaction still relies on it.
	//
	// The time is zero for an exclusive lock. It is also zero if nothing expires, or if the key had expired before
	// the transaction was prepared.
	expiry uint64
}

// excludesReaders reports whether the lock blocks reads at the given time. An exclusive lock always blocks them. A
// shared lock blocks them only after the locked key, or one of its hash fields, has expired (X3).
func (l *lock) excludesReaders(nowMs uint64) bool {
	return l.exclusive || (l.expiry != 0 && l.expiry <= nowMs)
}

func (l *lock) blocker() Blocker {
	key := []byte(l.key)
	if l.isBound {
		return Blocker{Part: l.part, Hash: l.part.Hash, key: key}
	}
	return Blocker{Part: l.part, Hash: partition.Of(key), key: key}
}

// Released reports whether the transaction has released its locks in this shard. If so, readers can already see all
// writes that it made here.
func (p *Part) Released() bool { return p.released.Load() }

// FirstKey returns one of the keys that the transaction locks in this shard, or nil.
func (p *Part) FirstKey() []byte {
	if len(p.locks) == 0 {
		return nil
	}
	return []byte(p.locks[0].key)
}

// Keys is the number of keys that the transaction locks in this shard.
func (p *Part) Keys() int { return len(p.locks) }

// lockBytes estimates the memory of one lock. The estimate helps to decide when a shard refuses further transactions
// (txnLimits). All replicas must decide alike, so changing it needs a new feature level.
const lockBytes = 128

// Bytes returns the approximate memory that the prepared transaction and its locks take.
func (p *Part) Bytes() int { return len(p.data) + lockBytes*(len(p.locks)+len(p.spans)) }

// locksFrom returns those locks of the prepared transaction whose keys are >= start.
func (p *Part) locksFrom(start string) []lock {
	at, _ := slices.BinarySearchFunc(p.locks, start, func(l lock, key string) int { return cmp.Compare(l.key, key) })
	return p.locks[at:]
}

// excludingReaders returns the part's first lock in [start, end) that blocks reads, or nil.
func (p *Part) excludingReaders(start, end string, nowMs uint64) *lock {
	if p.IsFlush {
		return p.rangeLockIn(start, end)
	}
	locks := p.locksFrom(start)
	for i := 0; i < len(locks) && keyspace.Below(locks[i].key, end); i++ {
		if locks[i].excludesReaders(nowMs) {
			return &locks[i]
		}
	}
	return nil
}

// Decision records whether an attempt at a transaction over several shards has committed or aborted. Just one of
// those shards makes and stores the decision, which never changes.
type Decision struct {
	command.Attempt
	DecidedMs       uint64
	Committed, Else bool
	// Participants lists the other shards of a committed transaction. Each shard is identified by the hash of one of
	// its keys.
	Participants []partition.Hash
}

// Blocker is a prepared transaction whose lock makes a request wait.
type Blocker struct {
	Part *Part
	// Hash is the hash of the locked key.
	Hash partition.Hash
	key  []byte
}

// Lock returns a description of the blocking transaction and its locked key, to be sent to a router.
func (b Blocker) Lock() *effect.Lock {
	return &effect.Lock{Attempt: b.Part.Attempt, PreparedMs: b.Part.PreparedMs, Hash: b.Hash, Key: b.key, HasRanges: len(b.Part.spans) > 0}
}

// Loaded reports whether the machine has read the table from its space. Until then the table is empty, even if the
// space holds locks.
func (t *Txns) Loaded() bool { return t.loaded.Load() }

// Locked reports whether any key is locked. It costs one atomic load.
func (t *Txns) Locked() bool { return t.locked.Load() }

// LastRemoval returns an upper bound on the version of a key's latest deletion. A reader that finds the key absent
// uses it to detect a recent deletion (X12). Call it after reading the key from the engine, or a deletion between the
// two calls would be missed.
func (t *Txns) LastRemoval(key []byte) uint64 { return t.removals.last(key) }

// LastWrite returns the version of the shard's newest write, which may not be readable yet. No readable write has a
// higher version (X12).
func (t *Txns) LastWrite() uint64 { return t.lastWrite.Load() }

// BlockingRead finds the prepared transactions whose locks block a read of the key. It appends them to "into", and
// returns that slice. nowMs is the shard's time.
func (t *Txns) BlockingRead(key []byte, nowMs uint64, into []Blocker) []Blocker {
	t.mu.RLock()
	defer t.mu.RUnlock()
	for l := t.locks[string(key)]; l != nil; l = l.next {
		if l.excludesReaders(nowMs) {
			into = append(into, l.blocker())
		}
	}
	for _, p := range t.flushes {
		if p.spans.Contains(string(key)) {
			into = append(into, Blocker{Part: p, Hash: p.Hash, key: key})
		}
	}
	return into
}

// BlockingRange finds the prepared transactions whose locks block a read of the key range [start, end). It appends
// each of them once to "into". Locks on absent keys count too. An empty start or end means no limit on that side.
func (t *Txns) BlockingRange(start, end []byte, nowMs uint64, into []Blocker) []Blocker {
	t.mu.RLock()
	defer t.mu.RUnlock()
	from, to := string(start), string(end)
	for _, p := range t.parts {
		if l := p.excludingReaders(from, to, nowMs); l != nil {
			into = append(into, l.blocker())
		}
	}
	return into
}

// Part returns the prepared transaction with the given ID. It returns nil if there is none, or if the transaction's
// TxnFinish has already been applied.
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

// commitsAged returns the stored decisions of the transactions that committed at least minAgeMs ago. The oldest comes
// first.
func (t *Txns) commitsAged(minAgeMs, nowMs uint64) (found []*Decision) {
	t.mu.RLock()
	for _, d := range t.commits {
		if command.AgeMs(d.DecidedMs, nowMs) >= minAgeMs {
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
type TxnCounts struct{ Parts, Commits, Aborts, PartBytes, WideBytes int }

// Counts returns how many prepared transactions, commit decisions and abort decisions the shard holds. It takes
// constant time.
func (t *Txns) Counts() TxnCounts {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return TxnCounts{Parts: len(t.parts), Commits: len(t.commits), Aborts: len(t.aborts), PartBytes: t.partBytes, WideBytes: t.wideBytes}
}

// List answers a request for the open transactions, with their ages at nowMs.
func (t *Txns) List(shard ident.ShardID, nowMs uint64, r *kvpb.OpenTxnsRequest) *kvpb.OpenTxnsResponse {
	counts := t.Counts()
	list := &kvpb.OpenTxnsResponse{Parts: uint32(counts.Parts), Commits: uint32(counts.Commits)}
	var open []listed
	for _, p := range t.Parts() {
		if command.AgeMs(p.PreparedMs, nowMs) >= r.GetMinAgeMs() {
			open = append(open, listed{sinceMs: p.PreparedMs, part: p})
		}
	}
	for _, d := range t.commitsAged(r.GetMinAgeMs(), nowMs) {
		open = append(open, listed{sinceMs: d.DecidedMs, commit: d})
	}
	slices.SortStableFunc(open, func(a, b listed) int { return cmp.Compare(a.sinceMs, b.sinceMs) })
	for i := range min(len(open), int(cmp.Or(r.GetLimit(), maxListed)), maxListed) {
		list.Txns = append(list.Txns, open[(int(r.GetSkip())+i)%len(open)].message(shard, nowMs))
	}
	return list
}

// The type "listed" is one item in the result of Txns.List. Either "part" is set, for a prepared transaction, or
// "commit" is set, for a committed one.
type listed struct {
	sinceMs uint64
	part    *Part
	commit  *Decision
}

func (l listed) message(shard ident.ShardID, nowMs uint64) *kvpb.OpenTxn {
	m := &kvpb.OpenTxn{Shard: uint64(shard), AgeMs: command.AgeMs(l.sinceMs, nowMs)}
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

// Only the goroutine that applies the shard's entries may call the methods below.

func newTxns(version uint64) *Txns {
	t := &Txns{
		locks: map[string]*lock{}, prepared: map[command.TxnID]*Part{},
		commits: map[command.TxnID]*Decision{}, aborts: map[command.TxnID]*Decision{},
	}
	t.removals.start = version
	t.lastWrite.Store(version)
	return t
}

// addPart adds a prepared transaction to the table, which makes its locks visible to readers.
func (t *Txns) addPart(p *Part) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for i := range p.locks {
		t.lock(&p.locks[i])
	}
	t.parts = append(t.parts, p)
	if len(p.spans) > 0 {
		t.ranged = append(t.ranged, p)
	}
	if p.IsFlush {
		t.flushes = append(t.flushes, p)
	}
	t.prepared[p.ID] = p
	t.countBytes(p, p.Bytes())
	t.locked.Store(true)
}

// finishPart marks a prepared transaction as finished. Later commands in the log then ignore its locks. Readers must
// still wait, because the transaction's writes are not in the engine yet. Txns.release unblocks them.
func (t *Txns) finishPart(p *Part) {
	t.mu.Lock()
	defer t.mu.Unlock()
	p.finished = true
	if len(p.spans) > 0 {
		t.ranged = slices.DeleteFunc(t.ranged, func(other *Part) bool { return other == p })
	}
	delete(t.prepared, p.ID)
	t.countBytes(p, -p.Bytes())
}

func (t *Txns) countBytes(p *Part, change int) {
	t.partBytes += change
	if p.ID.IsWide() {
		t.wideBytes += change
	}
}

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
	t.flushes = slices.DeleteFunc(t.flushes, (*Part).Released)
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
	// Clear the link. A waiting request may still refer to l, and would otherwise keep the following locks from being
	// garbage collected.
	l.next = nil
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
