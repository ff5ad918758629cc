package fsm

import (
	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/shard/engine"
	"github.com/miruvor/miruvor/shard/raftlog"
)

// ReadExcerpt reads the log entries in the range (after, goal] from the journal. It may return only the beginning of
// that range, or nothing if the journal lacks the entries. The result exceeds maxBytes only if it is a single entry.
func ReadExcerpt(j engine.Journal, shard ident.ShardID, after, goal raftlog.Position, maxBytes int) (Excerpt, error) {
	goal, err := nextGoal(j, shard, after, goal)
	if err != nil {
		return Excerpt{}, err
	}
	x := Excerpt{After: after}
	for x.end().Index < goal.Index {
		records, err := j.ReadJournal(streamOf(shard, goal), x.end().Index+1)
		if err != nil || len(records) == 0 {
			return x, err
		}
		for _, record := range records {
			next, err := parseExcerpt(record)
			if err != nil || !x.extend(next, goal.Index, &maxBytes) {
				return x, err
			}
		}
	}
	return x, nil
}

// nextGoal shortens a journal read so that it stays within one generation. The read is of the log entries in (after,
// goal]. If they span several generations, nextGoal returns the position at which the first of these generations
// ends. Otherwise it returns "goal". It returns zero if a journal record that it needs is missing.
//
// A generation's own records do not show where it ended, because a recovery may have discarded its last entries. Only
// the first record of the next generation does. nextGoal therefore walks backwards from "goal", one generation at a
// time.
func nextGoal(j engine.Journal, shard ident.ShardID, after, goal raftlog.Position) (raftlog.Position, error) {
	for ident.GenerationOf(goal.Term) > ident.GenerationOf(after.Term) {
		records, err := j.ReadJournal(streamOf(shard, goal), 0)
		if err != nil || len(records) == 0 {
			return raftlog.Position{}, err
		}
		first, err := parseExcerpt(records[0])
		if err != nil || ident.GenerationOf(first.After.Term) >= ident.GenerationOf(goal.Term) {
			return raftlog.Position{}, err
		}
		if first.After == after {
			break
		}
		goal = first.After
	}
	return goal, nil
}

// An Excerpt is a sequence of consecutive log entries from the journal. extend appends the entries of "next" to x,
// skipping those that x already has. It stops after the log index "last", or when *roomBytes is used up. It reports
// whether the caller should go on to append more.
func (x *Excerpt) extend(next Excerpt, last uint64, roomBytes *int) bool {
	next.skipTo(x.end().Index)
	if next.After != x.end() || len(next.Entries) == 0 {
		return false
	}
	if len(x.Entries) == 0 {
		x.Time, x.Voters = next.Time, next.Voters
	}
	for _, e := range next.Entries {
		*roomBytes -= e.Size()
		if e.Index > last || *roomBytes < 0 && len(x.Entries) > 0 {
			return false
		}
		x.Entries = append(x.Entries, e)
	}
	return true
}
