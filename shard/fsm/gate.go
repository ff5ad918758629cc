package fsm

import (
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/effect"
	"github.com/miruvor/miruvor/shard/internal/past"
)

// admit checks a command against the shard's mode and gates (B12, G1). It returns zero if the command may run, and
// otherwise the Refusal and the Reply of its outcome.
//
// The check runs when the command is applied, so no outdated router or delayed request can bypass it. The caller
// checks for retries first, so the retry of an applied write still gets its stored outcome.
func (m *Machine) admit(c *command.Command) (why effect.Refusal, reply string) {
	if c.IsRecall() && m.state.Level >= past.Spread {
		return effect.NotRecalled, ""
	}
	if m.state.Gates == "" {
		return m.refusalByMode(c), ""
	}
	switch g := m.gateOf(c); {
	case g.Kind == command.GateOpen:
		return m.refusalByMode(c), ""
	case c.WriterEpoch == 0:
		return effect.Gated, string(g.Encode())
	case c.WriterEpoch != g.Epoch:
		return effect.StaleStandby, ""
	case m.state.Mode.Kind != command.ReadWrite:
		return effect.ReadOnly, ""
	}
	return 0, ""
}

// gateOf returns the first gate that a command meets, or the zero gate.
func (m *Machine) gateOf(c *command.Command) command.Gate {
	if c.Kind == command.DeleteRange {
		for g := range m.state.Gates.All() {
			// A wider deletion must not tear holes into a copy. It may take old keys, as it could after the switch.
			if g.Contains(c.Key, c.Value) || (g.Kind == command.GateLoading && g.Overlaps(c.Key, c.Value)) {
				return g
			}
		}
	}
	if !c.ChangesKeys() && !c.Kind.HasBranches() {
		return command.Gate{}
	}
	for key := range c.Accesses() {
		if g := m.state.Gates.Of(key); g.Kind != command.GateOpen {
			return g
		}
	}
	counts := c.Counts()
	for i := range counts {
		for g := range m.state.Gates.All() {
			// A moved gate stays for good, so a wider range must pass it, as a scan does.
			if r := &counts[i]; g.Contains(r.Key, r.Value) || (g.Kind != command.GateMoved && g.Overlaps(r.Key, r.Value)) {
				return g
			}
		}
	}
	return command.Gate{}
}

// setGate applies a SetGate command (G3). The reply holds the gate that the prefix has afterwards.
func (m *Machine) setGate(c *command.Command) effect.Outcome {
	s, next := &m.state, command.Gates(c.Value).First()
	old := s.Gates.Of([]byte(next.Prefix))
	accepted := next == old || (next.Epoch > s.GateEpoch && s.Mode.Kind != command.Standby)
	if next.Kind == command.GateOpen {
		accepted = next.Epoch >= old.Epoch
	}
	if accepted {
		s.Gates, s.GateEpoch = s.Gates.With(next), max(s.GateEpoch, next.Epoch)
		m.raiseVersion(uint64(c.Number))
	}
	return effect.Outcome{Applied: accepted, Time: s.Time, Version: s.Version(), Reply: string(s.Gates.Of([]byte(next.Prefix)).Encode())}
}
