package fsm

import (
	"encoding/binary"
	"slices"

	"github.com/miruvor/miruvor/internal/keyspace"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/effect"
)

// freezeClock replaces the shard's time for the current command, because of a [command.Freeze].
//
// A job reads and commits at the time at which its freeze began. That is safe if nothing else has depended on a later
// expiry of a frozen key, which these invariants ensure (X60):
//
//   - Any other command that names an overdue record is refused, and so is any other read.
//   - A Reap of a frozen key runs at the frozen time too, and so removes nothing that is overdue.
//   - The job's command runs at the shard's time if the frozen one would bring back a record that is not frozen.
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
	prefix, _, _ := keyspace.CutNamespace(c.Key)
	f, inForce := command.Freeze{Prefix: string(prefix), ID: c.FreezeID, SinceMs: s.Time, Scope: command.FreezeScope(c.Value)}, false
	for other := range s.Freezes.All() {
		if other.ID == f.ID && other.Prefix == f.Prefix {
			f, inForce = other, true
		}
	}
	begins := step == command.BeginFreeze || step == command.BeginScopedFreeze
	switch {
	case !inForce && (!begins || !hasRoomFor(s.Freezes, f)):
		return effect.Outcome{}
	case step == command.EndFreeze:
		m.thaw(f)
		return effect.Outcome{}
	}
	f.UntilMs = min(s.Time+command.FreezeLeaseMs, f.SinceMs+command.MaxFreezeMs)
	s.Freezes = s.Freezes.Without(f).With(f)
	return effect.Outcome{Applied: true}
}

// These parts of maxFreezes keep one tenant from taking all. They decide outcomes.
const (
	maxNamespaceFreezes = 16
	maxUserFreezes      = 4
)

// hasRoomFor reports whether a further freeze overlaps none, and stays within the limits.
func hasRoomFor(freezes command.Freezes, next command.Freeze) bool {
	ofNamespace, ofUser := 0, 0
	for f := range freezes.All() {
		if f.Excludes(next) {
			return false
		}
		if f.Prefix == next.Prefix {
			ofNamespace++
			if f.Scope.User() == next.Scope.User() {
				ofUser++
			}
		}
	}
	return freezes.Len() < maxFreezes && ofNamespace < maxNamespaceFreezes && ofUser < maxUserFreezes
}

// thaw ends a freeze. The search for expired keys returns to those that it has skipped.
func (m *Machine) thaw(f command.Freeze) {
	m.state.Freezes = m.state.Freezes.Without(f)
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

// meetFreezes returns the freeze that refuses the command, or the zero Freeze. In that case it sets the command's [freezeClock].
func (m *Machine) meetFreezes(c *command.Command) (refusing command.Freeze, err error) {
	freezes := m.state.Freezes
	m.frozen = freezeClock{} // A transaction in pieces comes here a second time, with all its keys.
	switch {
	case freezes == "", c.IsFlush():
		return refusing, nil
	case isRemoval(*c) || (len(c.Writes) > 0 && !slices.ContainsFunc(c.Writes, isNoRemoval)):
		m.frozen.followsKeys = true
		return m.stoppingEviction(c), nil
	}
	own := freezes.ByID(c.FreezeID)
	confined := own.ID != 0
	for key := range c.Accesses() {
		confined = confined && own.InNamespace(key)
		f := freezes.Of(key)
		if f.ID == own.ID || (f.ID == 0 && !confined) {
			continue
		}
		r, _, err := records{m}.glance(key)
		if err != nil || (f.ID != 0 && r.ExpiresBetween(f.SinceMs, m.state.Time)) {
			return f, err
		}
		confined = confined && !r.ExpiresBetween(own.SinceMs, m.state.Time)
	}
	for i := range c.Writes {
		if r := &c.Writes[i]; r.Kind.IsRange() {
			if f := freezes.Overlapping(r.Key, endOfRange(r), own.ID); f.ID != 0 {
				return f, nil
			}
			confined = confined && own.Contains(r.Key, endOfRange(r))
		}
	}
	if confined {
		m.frozen.nowMs = own.SinceMs
	}
	return refusing, nil
}

// refuseFrozen names a freeze with a scope in the outcome, so that the leader can charge its user for the wait.
func refuseFrozen(f command.Freeze) effect.Outcome {
	out := effect.Outcome{Refusal: effect.Frozen}
	if f.Scope != "" {
		out.Reply = string(binary.LittleEndian.AppendUint64(nil, f.ID))
	}
	return out
}

func isRemoval(c command.Command) bool   { return c.Kind.IsRemoval() }
func isNoRemoval(c command.Command) bool { return !c.Kind.IsRemoval() }

// stoppingEviction returns the freeze of a key that the command would evict, or the zero Freeze.
func (m *Machine) stoppingEviction(c *command.Command) (f command.Freeze) {
	if c.Kind == command.Evict {
		f = m.state.Freezes.Of(c.Key)
	}
	for i := 0; i < len(c.Writes) && f.ID == 0; i++ {
		f = m.stoppingEviction(&c.Writes[i])
	}
	return f
}
