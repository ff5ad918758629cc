package upkeep

import (
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/fsm"
)

// count is the background task that adds old keys to a shard's key counters (R55). Old keys are those written before
// the shard had counters. Each Count command counts some of them, and saves its position in the replicated state. A
// worker has only one Count in flight for all its shards, and each shard gets at most one per tick.
type count struct {
	stepBytes  int64
	incomplete bool
}

// NoteCounters records whether the shard's key counters are incomplete. They are incomplete until a background task
// has counted the keys that predate the counters. The worker calls NoteCounters whenever entries have been applied,
// including a new leader's first entry.
func (r *Replica) NoteCounters(incomplete bool) {
	r.count.incomplete = incomplete
	if incomplete {
		r.runner.countsDue = true
	}
}

func (c *count) Due() bool { return c.incomplete }

func (c *count) Begin() Search { return nil }

func (c *count) Commands() []command.Command {
	return []command.Command{{Kind: command.Count, Number: c.stepBytes}}
}

// Done is called after each Count command. It returns true if all keys of this shard are now counted, which usually
// takes one command. The worker then starts to count the next shard without waiting for a tick.
func (c *count) Done(*fsm.Proposal) (again bool) { return !c.incomplete }
