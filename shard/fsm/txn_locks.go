package fsm

import (
	"bytes"
	"slices"

	"github.com/miruvor/miruvor/internal/keyspace"
	"github.com/miruvor/miruvor/shard/collection"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/effect"
)

// hasParts reports whether any transaction is prepared on this shard. If none is, no lock can block a command.
func (m *Machine) hasParts() bool { return len(m.txns.table.prepared) > 0 }

// conflict returns a lock that blocks a command, or nil. For a transaction, it checks the keys of both branches in
// advance. A command thus never meets a lock when it is half done (X6).
func (m *Machine) conflict(c *command.Command) *lock {
	if !m.hasParts() {
		return nil
	}
	if l := m.flushLockOn(c); l != nil || c.IsFlush() {
		return l
	}
	for key, changes := range c.Accesses() {
		if l := m.lockOn(key, changes); l != nil {
			return l
		}
	}
	if l := m.rangeLockOn(c); l != nil {
		return l
	}
	return m.lockInRanges(c)
}

// lockOn returns a lock that blocks access to a key, or nil. "changes" is true if the access is a write, and false if
// it is a read.
func (m *Machine) lockOn(key []byte, changes bool) *lock {
	for l := m.txns.table.locks[string(key)]; l != nil; l = l.next {
		if !l.part.finished && (changes || l.excludesReaders(m.state.Time)) {
			return l
		}
	}
	return nil
}

// firstLock returns the lock on the first locked key in [start, end), or nil.
func (m *Machine) firstLock(start, end []byte) (first *lock) {
	from, to := string(start), string(end)
	for _, p := range m.txns.table.parts {
		if locks := p.locksFrom(from); !p.finished && len(locks) > 0 && keyspace.Below(locks[0].key, to) {
			first, to = &locks[0], locks[0].key
		}
	}
	return first
}

func (m *Machine) refuseLocked(l *lock) effect.Outcome {
	return effect.Outcome{Refusal: effect.Locked, Time: m.state.Time, Step: &effect.StepOutcome{Lock: l.blocker().Lock()}}
}

// access is the use of a key by one comparison or operation.
type access struct {
	key       []byte
	exclusive bool
}

// findLocks fills p.locks with one lock for each key of the TxnPrepare command c.
func (m *Machine) findLocks(p *Part, c *command.Command) error {
	accesses := make([]access, 0, 8)
	for key, changes := range c.Accesses() {
		accesses = append(accesses, access{key: key, exclusive: changes})
	}
	slices.SortFunc(accesses, exclusiveFirst)
	accesses = slices.CompactFunc(accesses, func(a, b access) bool { return bytes.Equal(a.key, b.key) })
	p.locks = make([]lock, len(accesses))
	for i, a := range accesses {
		l := &p.locks[i]
		*l = lock{key: string(a.key), part: p, exclusive: a.exclusive}
		if l.exclusive {
			continue
		}
		// For a shared lock, look up when the key expires. From then on, the lock must block readers, or they would
		// see the key vanish while the transaction relies on it. The lookup is repeated when locks are rebuilt after
		// a restart. It gives the same time, because a locked key cannot change.
		r, _, err := records{m}.glance(a.key)
		if err != nil {
			return err
		}
		if r != nil && !r.Expired(p.nowMs) {
			// Block readers from the first expiry on, whether of the key or of a field in a Redis hash. Reading a
			// hash triggers the removal of its expired fields, and a locked key must not change.
			l.expiry = r.Due()
			if r.Type == collection.SortedSet {
				l.expiry = r.Expiry // No read prunes.
			}
		}
	}
	return nil
}

// exclusiveFirst orders accesses by key. For the same key, exclusive accesses come before shared ones.
func exclusiveFirst(a, b access) int {
	switch order := bytes.Compare(a.key, b.key); {
	case order != 0 || a.exclusive == b.exclusive:
		return order
	case a.exclusive:
		return -1
	}
	return 1
}
