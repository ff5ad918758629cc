package feed

import (
	"github.com/miruvor/miruvor/kvnode/store/upkeep"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/fsm"
)

// trim is the background task that deletes the oldest records of a history, by age and by size.
type trim struct {
	replica *Replica
	plan    fsm.Trim // plan says which records to delete. It is the result of the task's last search.
	// dueMs is the shard's time before which no record is old enough to be trimmed.
	dueMs uint64
}

// NewTrim returns the task that bounds the replica's history.
func (r *Replica) NewTrim() upkeep.Task { return &trim{replica: r} }

func (t *trim) Due() bool {
	r, history := t.replica, t.replica.history
	if history == nil || history.TrimLimit() == history.First {
		return false
	}
	return !history.Recording || r.host.Now() >= t.dueMs || history.Bytes() > r.worker.shardBytes
}

func (t *trim) Begin() upkeep.Search {
	now, limit := t.replica.host.Now(), t.replica.worker.shardBytes
	beforeMs := now - min(now, t.retainMs())
	return func(m *fsm.Machine) (err error) {
		t.plan, err = m.PlanTrim(beforeMs, limit-limit/trimSlack)
		return err
	}
}

func (t *trim) Command() *command.Command {
	if t.plan.Below == 0 {
		t.scheduleNext()
		return nil
	}
	return &command.Command{Kind: command.FeedTrim, Number: int64(t.plan.Below)}
}

// Done asks for an immediate further trim if this trim has not reached the first record to keep. A shard may record
// more changes in a second than one command deletes.
func (t *trim) Done(p *fsm.Proposal) (again bool) {
	if p.Failure == nil {
		t.scheduleNext()
	}
	return t.plan.OldestMs == 0
}

func (t *trim) scheduleNext() {
	retainMs := t.retainMs()
	t.dueMs = t.plan.OldestMs + retainMs + retainMs/trimSlack
}

// retainMs is the age above which changes are trimmed.
func (t *trim) retainMs() uint64 {
	r, c := t.replica, &t.replica.service.config
	if r.history != nil && r.history.IsHeld(r.host.Now()) {
		return uint64(max(c.Hold, c.Retain).Milliseconds())
	}
	return uint64(c.Retain.Milliseconds())
}
