package upkeep

import (
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/fsm"
)

// reset is the task that sets a shard's time back when an administrator asks for it (R86).
type reset struct{ shard Shard }

func (r reset) Due() bool { return r.shard.ResetTarget() != 0 && r.shard.NextExpiry() > r.shard.Now() }

func (r reset) Begin() Search { return nil }

func (r reset) Commands() []command.Command {
	if ms := r.shard.ResetTarget(); ms != 0 {
		return []command.Command{{Kind: command.ResetTime, Number: int64(ms)}}
	}
	return nil
}

func (r reset) Done(*fsm.Proposal) (again bool) { return false }

// redate is the task that sets short expiry times back after a reset; see [fsm.Machine.PlanRedating]. Each leader makes
// one pass.
type redate struct {
	shard        Shard
	reset        fsm.TimeReset // the reset that the pass is for
	passing      bool
	cursor, next []byte
	found        *command.Command
}

func (r *redate) Due() bool { return r.passing || r.shard.LastReset() != r.reset }

func (r *redate) Begin() Search {
	if last := r.shard.LastReset(); last != r.reset {
		r.reset, r.passing, r.cursor = last, true, nil
	}
	return func(m *fsm.Machine) (err error) {
		r.found, r.next, err = m.PlanRedating(r.cursor)
		return err
	}
}

func (r *redate) Commands() []command.Command {
	c := r.found
	if c == nil {
		r.cursor, r.passing = r.next, r.next != nil
		return nil
	}
	r.found = nil
	return []command.Command{*c}
}

// Done keeps the cursor after a refusal, such as that of a locked key, so that the next sweep tries again.
func (r *redate) Done(p *fsm.Proposal) (again bool) {
	if p.Failure != nil || p.Outcome.Refusal != 0 {
		return false
	}
	for i := range p.Outcome.Writes {
		if p.Outcome.Writes[i].Refusal != 0 {
			return false
		}
	}
	r.cursor, r.passing = r.next, r.next != nil
	return true
}
