package feed

import (
	"github.com/miruvor/miruvor/kvnode/store/upkeep"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/fsm"
)

// trim is the background task that deletes a shard's oldest recorded changes when they exceed the age or size limit.
type trim struct {
	replica *Replica
	plan    fsm.Trim // plan says which of the shard's oldest recorded changes to delete next.
	// dueMs is the earliest time at which a recorded change can be old enough to delete. It uses the same clock as
	// the timestamps of the shard's log entries.
	dueMs uint64
}

// NewTrim returns the background task that deletes the shard's oldest recorded changes.
func (r *Replica) NewTrim() upkeep.Task { return &trim{replica: r} }

func (t *trim) Due() bool {
	r, history := t.replica, t.replica.history
	if history == nil || history.TrimLimit() == history.First {
		return false
	}
	now := r.host.Now()
	return !history.Recording || now >= t.dueMs || command.IsFromFuture(t.plan.OldestMs, now) || history.Bytes() > r.worker.shardBytes
}

func (t *trim) Begin() upkeep.Search {
	now, limit := t.replica.host.Now(), t.replica.worker.shardBytes
	beforeMs := now - min(now, t.retainMs())
	return func(m *fsm.Machine) (err error) {
		t.plan, err = m.PlanTrim(beforeMs, limit-limit/trimSlack)
		return err
	}
}

func (t *trim) Commands() []command.Command {
	if t.plan.Below == 0 {
		t.scheduleNext()
		return nil
	}
	return []command.Command{{Kind: command.FeedTrim, Number: int64(t.plan.Below)}}
}

// Done is called when a command to delete old changes has ended. It returns true if more changes remain to be
// deleted, so that trimming continues at once. Trimming normally runs once a second, which could be too slow for a
// busy shard.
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

// retainMs returns how long the shard keeps a recorded change before deleting it.
func (t *trim) retainMs() uint64 {
	r, c := t.replica, &t.replica.service.config
	if r.history != nil && r.history.IsHeld(r.host.Now()) {
		return uint64(max(c.Hold, c.Retain).Milliseconds())
	}
	return uint64(c.Retain.Milliseconds())
}
