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

// NoteCounters tells the background tasks whether the shard's key counts are incomplete. That is the case if keys
// from before the shard had counters are still uncounted. The worker calls it after entries are applied. Every new
// leader applies an entry, and so gets this call.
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

// Done returns true once all keys of this shard are counted. Here "again" means that the worker goes on to count its
// next shard, without waiting for a tick. Most shards need only one Count command.
func (c *count) Done(*fsm.Proposal) (again bool) { return !c.incomplete }
