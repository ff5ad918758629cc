package fsm

import (
	"bytes"
	"slices"

	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/effect"
)

// hasParts reports whether a command could meet a lock.
func (m *Machine) hasParts() bool { return len(m.txns.table.prepared) > 0 }

// conflict returns a lock that keeps a command from running, or nil. The keys of both branches
// count, so that a command runs either wholly or not at all (X6).
func (m *Machine) conflict(c *command.Command) *lock {
	if !m.hasParts() {
		return nil
	}
	for key, changes := range c.Accesses() {
		if l := m.lockOn(key, changes); l != nil {
			return l
		}
	}
	return nil
}

// lockOn returns a lock that excludes a change or a read of a key, or nil.
func (m *Machine) lockOn(key []byte, changes bool) *lock {
	for _, l := range m.txns.table.locks[string(key)] {
		if !l.part.finished && (changes || l.excludesReaders(m.state.Time)) {
			return l
		}
	}
	return nil
}

// firstLock returns the lock on the first locked key in [start, end), or nil.
func (m *Machine) firstLock(start, end []byte) (first *lock) {
	for _, p := range m.txns.table.parts {
		if locks := p.locksFrom(start); !p.finished && len(locks) > 0 && below(locks[0].key, end) {
			first, end = &locks[0], locks[0].key
		}
	}
	return first
}

// refuseLocked is the outcome of a command that has met a lock.
func (m *Machine) refuseLocked(l *lock) effect.Outcome {
	return effect.Outcome{Refusal: effect.Locked, Time: m.state.Time, Step: &effect.StepOutcome{Lock: l.blocker().Lock()}}
}

// findLocks sets the locks of a part: one for each key of its command.
func (m *Machine) findLocks(p *Part, c *command.Command) error {
	p.locks = make([]lock, 0, len(c.Writes))
	for key, changes := range c.Accesses() {
		p.locks = append(p.locks, lock{key: key, part: p, exclusive: changes})
	}
	slices.SortFunc(p.locks, exclusiveFirst)
	p.locks = slices.CompactFunc(p.locks, func(a, b lock) bool { return bytes.Equal(a.key, b.key) })
	if len(p.locks) < len(c.Writes)/2 {
		p.locks = slices.Clone(p.locks) // Part.Bytes counts only the locks that are left
	}
	for i := range p.locks {
		l := &p.locks[i]
		if l.exclusive {
			continue
		}
		// A locked record does not change, so a reload finds the same expiry.
		r, err := m.read(l.key)
		if err != nil {
			return err
		}
		if r != nil && r.Expiry > p.PreparedMs {
			l.expiry = r.Expiry
		}
	}
	return nil
}

// exclusiveFirst orders locks by key, and those of one key by strength.
func exclusiveFirst(a, b lock) int {
	switch order := bytes.Compare(a.key, b.key); {
	case order != 0 || a.exclusive == b.exclusive:
		return order
	case a.exclusive:
		return -1
	}
	return 1
}
