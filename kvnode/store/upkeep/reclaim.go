package upkeep

import (
	"fmt"
	"time"

	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/engine"
	"github.com/miruvor/miruvor/shard/fsm"
	"github.com/miruvor/miruvor/shard/keys"
)

// reclaim is the background task that frees the disk space of deleted collection data (C8).
//
// A collection is stored as a B+tree. A write that drops a subtree leaves the nodes on disk, and notes the subtree in
// a garbage record. The leader later finds the oldest garbage records, and proposes a Reclaim command to delete their
// subtrees. It proposes one command at a time, so that other writes wait for at most one Reclaim.
type reclaim struct {
	config *Config
	shard  Shard
	found  garbage // the deleted data that the next Reclaim command is to free

	// clean is true if the shard has no deleted collection data left to free. It is set when a search finds no such
	// data, and cleared by a deletion. These two updates cannot race: searches and deletions run on one goroutine,
	// and their results arrive in order.
	clean bool
	// "from" is the engine key at which to start looking for deleted collections that still take up space. The shard
	// keeps a record of each, oldest first, and "from" is the first record found last time. Starting there skips the
	// tombstones of the records that were already processed.
	from []byte
	// oldestMs is the time of the oldest deletion whose data has not been freed yet, on the shard's replicated clock.
	oldestMs uint64
	// behindMs is when this leader first found deleted data to free, on the store's monotonic clock. It is reset to
	// zero once no such data is left.
	behindMs uint64
}

// NoteGarbage tells the replica that it may have garbage: collection data that is deleted but still takes up disk
// space. The replica will look for the garbage and free it. Call NoteGarbage after a write or snapshot that may have
// left garbage.
func (r *Replica) NoteGarbage() { r.reclaim.clean = false }

func (g *reclaim) Due() bool { return !g.clean && g.shard.Level() >= level.Collections }

func (g *reclaim) Begin() Search {
	g.found = garbage{}
	return func(m *fsm.Machine) error { return g.found.read(m.View(), g.from) }
}

func (g *reclaim) Command() *command.Command {
	if len(g.found.records) == 0 {
		g.clean, g.behindMs = true, 0
		return nil
	}
	g.from, g.oldestMs = g.found.records[0][:], g.found.oldestMs
	if g.behindMs == 0 {
		g.behindMs = max(1, g.config.Elapsed())
	}
	return new(fsm.Reclaim(g.found.records))
}

// Done is called after a Reclaim command, which frees deleted collection data. It returns true if more such data may
// remain, so that the next command starts at once.
func (g *reclaim) Done(p *fsm.Proposal) (again bool) {
	g.config.Reclaimed.Add(float64(p.Outcome.Deleted))
	named := len(g.found.records)
	return p.Outcome.Refusal == 0 && (int(p.Outcome.Length) < named || named == command.MaxReclaim)
}

// garbage describes collection data that is deleted but still takes up disk space. It lists only the shard's oldest
// deletions.
type garbage struct {
	records  []keys.TreeKey
	oldestMs uint64
}

func (g *garbage) read(view engine.View, from []byte) error {
	lower, upper := keys.Garbage.Bounds()
	if from != nil {
		lower = from
	}
	it, err := view.Iterate(lower, upper)
	if err != nil {
		return err
	}
	defer it.Close()
	for ok := it.First(); ok && len(g.records) < command.MaxReclaim; ok = it.Next() {
		list, err := keys.ParseGarbage(it.Value())
		if err != nil {
			return err
		}
		if len(it.Key()) != len(keys.TreeKey{}) {
			return fmt.Errorf("the key %q is malformed", it.Key())
		}
		if len(g.records) == 0 {
			g.oldestMs = list.SinceMs
		}
		g.records = append(g.records, keys.TreeKey(it.Key()))
	}
	return it.Err()
}

// measureGarbage computes how long deleted collection data has waited to be freed, and whether any shard is overdue.
// GarbageAge and GarbageProblem return the results.
func (u *Runner) measureGarbage() {
	var oldest, stuck uint64
	elapsed, limit := u.config.Elapsed(), uint64(garbageStuckAfter.Milliseconds())
	for r := range u.config.Replicas {
		g := &r.reclaim
		if g.behindMs == 0 || !r.pending(reclaiming) {
			g.behindMs = 0
			continue
		}
		now := g.shard.Now()
		age := now - min(now, g.oldestMs)
		oldest = max(oldest, age)
		if age >= limit && elapsed >= g.behindMs+limit {
			stuck = uint64(r.id)
		}
	}
	u.garbageAgeMs.Store(oldest)
	u.stuckShard.Store(stuck)
}

// GarbageAge returns how long the oldest deleted collection data has waited to be freed, in the shards that the
// worker leads. Any goroutine may call it.
func (u *Runner) GarbageAge() time.Duration {
	return time.Duration(u.garbageAgeMs.Load()) * time.Millisecond
}

// GarbageProblem returns a health problem if deleted collection data has waited too long to be freed, and otherwise
// nil. Any goroutine may call it.
func (u *Runner) GarbageProblem() *pdpb.StoreProblem {
	shard := u.stuckShard.Load()
	if shard == 0 {
		return nil
	}
	return &pdpb.StoreProblem{
		Kind: pdpb.ProblemGarbageStuck,
		What: fmt.Sprintf("shard %d has not freed the disk space of collections that were deleted or trimmed over %.0f minutes ago",
			shard, garbageStuckAfter.Minutes()),
		Todo: "watch miruvor_store_reclaimed_nodes_total: if it rises, wait or delete less at once; if not, check the disks of the shard's stores",
	}
}
