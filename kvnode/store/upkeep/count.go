package upkeep

import (
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/fsm"
)

// count is the task that adds a shard's older keys to its key counters, if the shard had data before it had counters
// (R55). Each Count command advances a replicated cursor over that data. A worker proposes one Count in each tick,
// however many shards it leads.
type count struct {
	stepBytes  int64
	incomplete bool
}

// NoteCounters records whether the shard has counters that still lack older keys. The worker calls it whenever
// the replica has applied entries, and so also for the first entry of a new leader.
func (r *Replica) NoteCounters(incomplete bool) {
	r.count.incomplete = incomplete
	if incomplete {
		r.runner.countsDue = true
	}
}

func (c *count) Due() bool { return c.incomplete }

func (c *count) Begin() Search { return nil }

func (c *count) Command() *command.Command {
	return &command.Command{Kind: command.Count, Number: c.stepBytes}
}

// Done asks for another step at once if this shard's counters are complete, which lets the next shard begin. Most
// shards need only one step.
func (c *count) Done(*fsm.Proposal) (again bool) { return !c.incomplete }
