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

// reclaim is the task that deletes the tree nodes which no collection refers to any more (C8).
//
// A write that drops a subtree only stores a garbage record. The leader searches for such records and proposes
// Reclaim for the oldest. It proposes one command at a time, so that other writes wait for at most one Reclaim.
type reclaim struct {
	config *Config
	shard  Shard
	found  garbage // the result of the search

	// clean is set when a search finds no garbage, and NoteGarbage clears it. An outdated search cannot undo
	// NoteGarbage: searches run on the applier, so their results reach the worker before the news of any later
	// garbage.
	clean bool
	// from is the key of the oldest garbage record that the last search found. New records have higher keys, so the
	// next search starts here and skips the tombstones before this key.
	from []byte
	// oldestMs is the shard's time at which the oldest garbage record was written.
	oldestMs uint64
	// behindMs is the time, by Config.Elapsed, since which every search of this leader has found garbage.
	// It is zero if the last search found none.
	behindMs uint64
}

// NoteGarbage records that applied entries or a snapshot may have left garbage records.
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

// Done asks for the next step at once if the command has not removed all the garbage.
func (g *reclaim) Done(p *fsm.Proposal) (again bool) {
	g.config.Reclaimed.Add(float64(p.Outcome.Deleted))
	named := len(g.found.records)
	return p.Outcome.Refusal == 0 && (int(p.Outcome.Length) < named || named == command.MaxReclaim)
}

// garbage lists the oldest garbage records of a shard.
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

// measureGarbage updates what GarbageAge and GarbageProblem return.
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

// GarbageAge is the age of the oldest garbage in the shards that the worker leads. Any goroutine may call it.
func (u *Runner) GarbageAge() time.Duration {
	return time.Duration(u.garbageAgeMs.Load()) * time.Millisecond
}

// GarbageProblem returns a health problem if a shard has not freed the nodes of deleted collections for too long, and
// otherwise nil. Any goroutine may call it.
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
