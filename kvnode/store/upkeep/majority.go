package upkeep

import (
	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/fsm"
)

// majority is the task that leads a shard's [command.MajoritySync] to the stage that the leader's plan wants (R96).
// Leaders with different plans undo each other's work only when the leadership moves, and only until the plan has
// reached them all.
//
// A leader proposes Off only after an Ending of its own term is settled. The applied stage alone would not do: the
// leader may have inherited an On and a further Ending that it has not applied yet, and its Off would follow those.
type majority struct {
	config *Config
	shard  Shard
	// term is the term of the last proposal. If that was an Ending and has been applied, ending is an index at or after
	// its entry. Otherwise ending is zero.
	term, ending uint64
}

func (m *majority) Due() bool {
	if m.shard.Level() < level.MajoritySync {
		return false
	}
	switch stage := m.shard.MajoritySync(); {
	case m.config.WantsMajority():
		return stage != command.MajorityOn
	case m.isEnding():
		return m.mayRelax()
	default:
		return stage != command.MajorityOff
	}
}

// isEnding reports whether the last proposal was an Ending that this leader has applied in its current term.
func (m *majority) isEnding() bool { return m.ending != 0 && m.term == m.shard.Term() }

func (m *majority) mayRelax() bool { return m.isEnding() && m.shard.Settled() >= m.ending }

func (m *majority) Begin() Search { return nil }

func (m *majority) Commands() []command.Command {
	next := command.MajorityEnding
	switch {
	case m.config.WantsMajority():
		next = command.MajorityOn
	case m.mayRelax():
		next = command.MajorityOff
	}
	m.term, m.ending = m.shard.Term(), 0
	return []command.Command{next.Command()}
}

func (m *majority) Done(p *fsm.Proposal) (again bool) {
	if p.Failure == nil && p.Outcome.Applied && command.MajoritySync(p.Command.Number) == command.MajorityEnding {
		m.ending = m.shard.Applied()
	}
	return false
}
