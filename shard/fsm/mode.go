package fsm

import (
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/effect"
)

// refusalByMode says why the shard's mode forbids a command, or returns zero (B12, B13). The check runs when the
// command is applied, so it holds for every router and for a request of any age. The caller checks the session table
// first, so the retry of an applied write still gets its stored outcome.
func (m *Machine) refusalByMode(c *command.Command) effect.Refusal {
	switch mode := &m.state.Mode; {
	case c.StandbyEpoch != 0 && (mode.Kind != command.Standby || mode.Epoch != c.StandbyEpoch):
		return effect.StaleStandby
	case c.StandbyEpoch != 0, mode.Kind == command.ReadWrite, !c.ChangesKeys():
		return 0
	case mode.Kind == command.Standby:
		return effect.Standby
	}
	return effect.ReadOnly
}

// setMode applies SetMode. The outcome has the mode that the shard has afterwards.
func (m *Machine) setMode(c *command.Command) (out effect.Outcome, err error) {
	var next command.Mode
	if len(c.Value) > 0 {
		if next, err = command.ParseMode(c.Value); err != nil {
			return effect.Outcome{}, err
		}
	}
	out.Applied = next.MayFollow(m.state.Mode)
	if out.Applied {
		floor := uint64(c.Number)
		if m.state.Mode.Kind == command.Standby && next.Kind != command.Standby {
			// Skip ahead in the versions, as after a recovery. Clients may know the versions of writes that never
			// reached this standby, and those versions must not be reused (B14).
			floor = max(floor+minGenerationGap, versionAt(m.state.Time))
			// The sessions of the primary were not copied, so a retry could repeat a write that the standby has already
			// received.
			m.sessions.forgetBefore(m.state.Time)
		}
		m.state.Mode = next
		m.raiseVersion(floor)
	}
	out.Reply = string(m.state.Mode.AppendTo(nil))
	return out, nil
}

// raiseVersion raises the shard's version to at least the given value, by moving State.VersionBase. The command that
// calls it must be alone in its entry, because the change history assumes that the writes of one entry have
// consecutive versions.
func (m *Machine) raiseVersion(floor uint64) {
	if floor <= m.state.Version() {
		return
	}
	m.state.VersionBase = floor - m.state.Sequence
	if f := &m.feed; f.Recording {
		f.Version = floor
		f.boundsChanged = true
	}
}

// forgetBefore treats all writes that were first sent before a time as possibly applied. Unless its outcome is
// stored, such a write is answered as unknown.
func (s *sessions) forgetBefore(ms uint64) {
	if ms > s.floor+1 {
		s.floor, s.floorChanged = ms-1, true
	}
}
