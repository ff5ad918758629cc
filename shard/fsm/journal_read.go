package fsm

import (
	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/shard/engine"
	"github.com/miruvor/miruvor/shard/raftlog"
)

// ReadExcerpt reads from the journal the entries that follow the first given position, up to the second position at
// most. It returns no entries if the journal lacks them. The result is larger than maxBytes only if it is a single
// entry.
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

// nextGoal returns the position up to which to read next. That is the argument goal, unless an earlier generation
// ends between the two given positions. In that case it is the first such end. nextGoal returns zero if the journal
// cannot tell.
//
// A journal may have entries that a recovery has left out. The search therefore goes backwards: the first record of
// each generation says where the previous generation ended.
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

// extend appends to x those entries of the given excerpt that x lacks. It stops after the given index, or when
// *roomBytes is used up. It reports whether more entries may follow.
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
