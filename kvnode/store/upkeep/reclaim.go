package upkeep

import (
	"fmt"
	"slices"

	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/fsm"
	"github.com/miruvor/miruvor/shard/keys"
)

// reclaim is the background task that frees the disk space of deleted collection data (C8).
//
// A collection is stored as a B+tree. A write that drops a subtree leaves the nodes on disk, and notes the subtree in
// a garbage record. The leader later finds the oldest garbage records, and proposes a Reclaim command to delete their
// subtrees. The [pace] bounds how long other writes wait for that.
type reclaim struct {
	config *Config
	shard  Shard
	found  garbage // the deleted data that the next Reclaim command is to free

	// clean is true if the shard has no deleted collection data left to free. It is set when a search finds no such
	// data, and cleared by a deletion. These two updates cannot race: searches and deletions run on one goroutine,
	// and their results arrive in order.
	clean bool
	// "from" is the engine key at which to start looking for deleted collections that still take up space. The shard
	// keeps a record of each, oldest first, and "from" is the version of the first record found last time. Starting there
	// skips the tombstones of the records that were already processed. That version can still get further records,
	// because discarding a draft takes no version (C45).
	from []byte

	backlog  *backlog
	pace     pace
	commands int // of the current step
}

// NoteGarbage tells the replica that it may have garbage: collection data that is deleted but still takes up disk
// space. The replica will look for the garbage and free it. Call NoteGarbage after a write or snapshot that may have
// left garbage.
func (r *Replica) NoteGarbage() { r.reclaim.clean = false }

func (g *reclaim) Due() bool { return !g.clean }

func (g *reclaim) Begin() Search {
	return func(m *fsm.Machine) error {
		g.commands = g.pace.commands(m.NodesWritten(), command.MaxReclaim)
		return g.found.read(m, g.from, g.commands*command.MaxReclaim)
	}
}

// Commands divides the records among the commands. If there are few, several commands name the same ones, and each
// continues where the previous one has ended.
func (g *reclaim) Commands() (commands []command.Command) {
	found := g.found
	g.found, g.pace.behind = garbage{}, false
	if len(found.records) == 0 {
		g.clean, *g.backlog = true, backlog{}
		return nil
	}
	from := found.records[0].FirstOfVersion()
	g.from = from[:]
	g.backlog.note(found.oldestMs, g.config.Elapsed())
	groups := slices.Collect(slices.Chunk(found.records, command.MaxReclaim))
	for i := range g.commands {
		commands = append(commands, fsm.Reclaim(groups[i%len(groups)]))
	}
	return commands
}

// Done returns true if more garbage may remain.
func (g *reclaim) Done(p *fsm.Proposal) (again bool) {
	g.config.Reclaimed.Add(float64(p.Outcome.Deleted))
	named := len(p.Command.Value) / keys.TreeKeyBytes
	again = p.Outcome.Refusal == 0 && (int(p.Outcome.Length) < named || named == command.MaxReclaim)
	g.pace.behind = g.pace.behind || again
	return again
}

// garbage describes collection data that is deleted but still takes up disk space. It lists only the shard's oldest
// deletions.
type garbage struct {
	records  []keys.TreeKey
	oldestMs uint64
}

func (g *garbage) read(m *fsm.Machine, from []byte, limit int) error {
	lower, upper := keys.Garbage.Bounds()
	if from != nil {
		lower = from
	}
	it, err := m.Iterate(lower, upper)
	if err != nil {
		return err
	}
	defer it.Close()
	for ok := it.First(); ok && len(g.records) < limit; ok = it.Next() {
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
