package fsm

import (
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/effect"
)

// refusalByMode checks a command against the shard's mode (B12, B13). It returns zero if the command is allowed, and
// otherwise the reason for refusing it.
func (m *Machine) refusalByMode(c *command.Command) effect.Refusal {
	switch mode := &m.state.Mode; {
	case c.WriterEpoch != 0 && (mode.Kind != command.Standby || mode.Epoch != c.WriterEpoch):
		return effect.StaleStandby
	case c.WriterEpoch != 0, mode.Kind == command.ReadWrite, !c.ChangesKeys():
		return 0
	case mode.Kind == command.Standby:
		return effect.Standby
	case c.Kind == command.Etcd: // It is refused at its first write, if it has one.
		return 0
	}
	return effect.ReadOnly
}

// setMode applies a SetMode command. The outcome holds the resulting mode, and the shard's time.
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
			// This standby is taking over from its primary cluster. It may lack the primary's last writes, whose
			// versions clients have seen. Advance the version counter, so that those versions are not reused (B14).
			floor = max(floor+minGenerationGap, versionAt(m.state.Time))
			// This standby is taking over from its primary cluster, so clients may retry writes that the primary has
			// already applied. The shard cannot recognize such retries, because sessions are not copied to a standby.
			// To keep them from running twice, refuse all writes that were first sent before now.
			m.sessions.forgetBefore(m.state.Time)
		}
		if next.Kind == command.Standby {
			m.state.Gates = "" // The primary decides the layouts from now on.
		}
		if (m.state.Mode.Kind == command.Standby) != (next.Kind == command.Standby) {
			m.noteStandbySwitch()
		}
		m.state.Mode = next
		m.raiseVersion(floor)
	}
	out.Reply, out.Time = string(m.state.Mode.AppendTo(nil)), m.state.Time
	return out, nil
}

// raiseVersion makes all later writes get versions above "floor". Call it only before the first write of a log entry.
// The versions within one entry must be consecutive, because the recording of writes for watches relies on that.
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

// forgetBefore makes the shard stop applying writes that were first sent before the given time. Such a write may have
// been applied already, and must not run twice. Its client gets the stored outcome if there is one, and otherwise
// learns that the outcome is unknown.
func (s *sessions) forgetBefore(ms uint64) {
	if ms > s.floor+1 {
		s.floor, s.floorChanged = ms-1, true
	}
}
