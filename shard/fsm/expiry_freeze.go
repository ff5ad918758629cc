package fsm

import (
	"slices"

	"github.com/miruvor/miruvor/internal/keyspace"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/effect"
)

// freezeClock replaces the shard's time for the current command, because of a [command.Freeze].
//
// A job reads and commits at the time at which its freeze began. That is safe if nothing else has depended on a later
// expiry in the namespace, which these invariants ensure (X60):
//
//   - Any other command that names an overdue record is refused, and so is any other read.
//   - A Reap in a frozen namespace runs at the frozen time too, and so removes nothing that is overdue.
//   - A freeze that has ended never returns with its former time. A late commit thus runs at the shard's time, and its
//     comparisons fail if it has relied on an overdue record.
type freezeClock struct {
	// nowMs is zero while the shard's time applies.
	nowMs uint64
	// followsKeys is set for removals, whose keys may lie in any namespaces. Reading a key then sets nowMs.
	followsKeys bool
}

// setFreeze applies a SetFreeze. The outcome is Applied if the freeze is in force afterwards.
func (m *Machine) setFreeze(c *command.Command) effect.Outcome {
	s, step := &m.state, command.FreezeStep(c.Number)
	f := s.Freezes.Of(c.Key)
	switch {
	case f.ID == 0 && step == command.BeginFreeze && s.Freezes.Len() < maxFreezes:
		prefix, _, _ := keyspace.CutNamespace(c.Key)
		f = command.Freeze{Prefix: string(prefix), ID: c.FreezeID, SinceMs: s.Time}
	case f.ID != c.FreezeID:
		return effect.Outcome{}
	case step == command.EndFreeze:
		m.thaw(f)
		return effect.Outcome{}
	}
	f.UntilMs = min(s.Time+command.FreezeLeaseMs, f.SinceMs+command.MaxFreezeMs)
	s.Freezes = s.Freezes.Without(f.Prefix).With(f)
	return effect.Outcome{Applied: true}
}

// thaw ends a freeze. The search for expired keys returns to those that it has skipped.
func (m *Machine) thaw(f command.Freeze) {
	m.state.Freezes = m.state.Freezes.Without(f.Prefix)
	m.expiry.rewind(f.SinceMs)
}

// thawLapsed follows each change of the shard's time. A freeze from the future is one from before a reset (R86).
func (m *Machine) thawLapsed() {
	for f := range m.state.Freezes.All() {
		if f.UntilMs <= m.state.Time || f.SinceMs > m.state.Time {
			m.thaw(f)
		}
	}
}

// nextThaw returns when an idle shard needs an entry to end a freeze, or NoneDue.
func (m *Machine) nextThaw() uint64 {
	next := uint64(NoneDue)
	for f := range m.state.Freezes.All() {
		next = min(next, f.UntilMs)
	}
	return next
}

// skipsFrozen reports whether an entry of the expiry index must wait for the end of a freeze.
func (m *Machine) skipsFrozen(key []byte, expiry uint64) bool {
	f := m.state.Freezes.Of(key)
	return f.ID != 0 && f.SinceMs < expiry
}

// meetFreezes reports whether a freeze refuses the command. Otherwise it sets the command's [freezeClock].
func (m *Machine) meetFreezes(c *command.Command) (refused bool, err error) {
	freezes := m.state.Freezes
	m.frozen = freezeClock{} // A transaction in pieces comes here a second time, with all its keys.
	switch {
	case freezes == "", c.IsFlush():
		return false, nil
	case isRemoval(*c) || (len(c.Writes) > 0 && !slices.ContainsFunc(c.Writes, isNoRemoval)):
		m.frozen.followsKeys = true
		return m.evictsFrozen(*c) || slices.ContainsFunc(c.Writes, m.evictsFrozen), nil
	}
	own, confined := freezes.ByID(c.FreezeID), true
	for key := range c.Accesses() {
		confined = confined && own.Covers(key)
		if f := freezes.Of(key); f.ID != 0 && f.ID != own.ID {
			if r, _, err := (records{m}).glance(key); err != nil || r.ExpiresBetween(f.SinceMs, m.state.Time) {
				return true, err
			}
		}
	}
	for i := range c.Writes {
		if r := &c.Writes[i]; r.Kind.IsRange() {
			if freezes.Overlap(r.Key, endOfRange(r), own.ID) {
				return true, nil
			}
			confined = confined && own.Contains(r.Key, endOfRange(r))
		}
	}
	if confined { // The frozen time would bring back the expired keys of any other namespace.
		m.frozen.nowMs = own.SinceMs
	}
	return false, nil
}

func isRemoval(c command.Command) bool   { return c.Kind.IsRemoval() }
func isNoRemoval(c command.Command) bool { return !c.Kind.IsRemoval() }

func (m *Machine) evictsFrozen(c command.Command) bool {
	return c.Kind == command.Evict && m.state.Freezes.Of(c.Key).ID != 0
}
