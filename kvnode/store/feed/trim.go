package feed

import (
	"github.com/miruvor/miruvor/kvnode/store/upkeep"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/fsm"
)

// trim is the background task that deletes a shard's oldest recorded changes, and its oldest kept values, when they
// exceed the age or size limit (F4, F25).
type trim struct {
	replica         *Replica
	changes, values schedule
}

type schedule struct {
	plan fsm.Trim // plan says which of the oldest records to delete next.
	// dueMs is the earliest time at which a record can be old enough to delete. It uses the same clock as the
	// timestamps of the shard's log entries.
	dueMs uint64
}

func (s *schedule) isDue(now uint64) bool {
	return now >= s.dueMs || command.IsFromFuture(s.plan.OldestMs, now)
}

// NewTrim returns the background task that deletes the shard's oldest recorded changes.
func (r *Replica) NewTrim() upkeep.Task { return &trim{replica: r} }

func (t *trim) Due() bool {
	r, history := t.replica, t.replica.history
	if history == nil {
		return false
	}
	if v := &history.Values; v.First < v.Next && (t.values.isDue(r.host.Now()) || v.Bytes() > r.worker.shardBytes) {
		return true
	}
	return history.First < history.TrimLimit() && (!history.Recording || t.changes.isDue(r.host.Now()) || history.Bytes() > r.worker.shardBytes)
}

func (t *trim) Begin() upkeep.Search {
	now, limit := t.replica.host.Now(), t.replica.worker.shardBytes
	changesBeforeMs, valuesBeforeMs := now-min(now, t.retainMs()), now-min(now, t.valuesRetainMs())
	return func(m *fsm.Machine) (err error) {
		if t.changes.plan, err = m.PlanTrim(changesBeforeMs, limit-limit/trimSlack); err == nil {
			t.values.plan, err = m.PlanValuesTrim(valuesBeforeMs, limit-limit/trimSlack)
		}
		return err
	}
}

func (t *trim) Commands() (commands []command.Command) {
	for _, kind := range [...]command.Kind{command.FeedTrim, command.FeedTrimValues} {
		if s, retainMs := t.scheduleOf(kind); s.plan.Below == 0 {
			s.advance(retainMs)
		} else {
			commands = append(commands, command.Command{Kind: kind, Number: int64(s.plan.Below)})
		}
	}
	return commands
}

// Done is called when a command to delete old records has ended. It returns true if more remain to be deleted, so that
// trimming continues at once. Trimming normally runs once a second, which could be too slow for a busy shard.
func (t *trim) Done(p *fsm.Proposal) (again bool) {
	s, retainMs := t.scheduleOf(p.Command.Kind)
	if p.Failure == nil {
		s.advance(retainMs)
	}
	return s.plan.OldestMs == 0
}

func (t *trim) scheduleOf(kind command.Kind) (s *schedule, retainMs uint64) {
	if kind == command.FeedTrimValues {
		return &t.values, t.valuesRetainMs()
	}
	return &t.changes, t.retainMs()
}

func (s *schedule) advance(retainMs uint64) {
	s.dueMs = s.plan.OldestMs + retainMs + retainMs/trimSlack
}

// valuesRetainMs ignores backups, which read no kept values.
func (t *trim) valuesRetainMs() uint64 { return uint64(t.replica.service.config.Retain.Milliseconds()) }

// retainMs returns how long the shard keeps a recorded change before deleting it.
func (t *trim) retainMs() uint64 {
	r, c := t.replica, &t.replica.service.config
	if r.history != nil && r.history.IsHeld(r.host.Now()) {
		return uint64(max(c.Hold, c.Retain).Milliseconds())
	}
	return uint64(c.Retain.Milliseconds())
}
