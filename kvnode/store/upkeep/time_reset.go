package upkeep

import (
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/fsm"
)

// reset is the task that sets a shard's time back when an administrator asks for it (R86). It also gives an idle
// shard the entry that records its early expiries, before the clocks catch up and hide them (R87).
type reset struct{ shard Shard }

func (r reset) Due() bool {
	return (r.shard.ResetTarget() != 0 && r.shard.NextExpiry() > r.shard.Now()) || r.shard.LacksEarlyExpiry()
}

func (r reset) Begin() Search { return nil }

func (r reset) Commands() []command.Command {
	if ms := r.shard.ResetTarget(); ms != 0 {
		return []command.Command{{Kind: command.ResetTime, Number: int64(ms)}}
	}
	return []command.Command{{Kind: command.Tick}}
}

func (r reset) Done(*fsm.Proposal) (again bool) { return false }

// redate is the task that sets expiry times back after a reset; see [fsm.Redating]. A new leader begins the pass again.
type redate struct {
	shard        Shard
	reset        fsm.TimeReset // the reset that the pass is for
	passing      bool
	cursor, next []byte
	found        *command.Command
}

func (r *redate) Due() bool {
	pending := r.shard.PendingReset()
	return pending != fsm.TimeReset{} && (r.passing || pending != r.reset)
}

func (r *redate) Begin() Search {
	if pending := r.shard.PendingReset(); pending != r.reset {
		r.reset, r.passing, r.cursor = pending, true, nil
	}
	return func(m *fsm.Machine) (err error) {
		r.found, r.next = nil, nil
		if m.State().LastReset == r.reset { // else the cursor is of an earlier pass
			r.found, r.next, err = m.PlanRedating(r.cursor)
		}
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
