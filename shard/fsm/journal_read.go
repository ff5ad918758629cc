package fsm

import (
	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/shard/engine"
	"github.com/miruvor/miruvor/shard/raftlog"
	"github.com/miruvor/miruvor/shard/raftmsg"
)

// ReadExcerpt reads the log entries in the range (after, goal] from the journal. The result can stop short of "goal",
// and is empty if the journal lacks the first entry. Its size is limited to maxBytes, except that the first entry may
// be larger.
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

// nextGoal limits a read of the log entries in (after, goal] to one generation. If the entries span several
// generations, it returns the end of the earliest one. Otherwise it returns "goal". It returns zero if a necessary
// journal record is missing.
//
// The last journal record of a generation does not mark its end, because a recovery may have discarded entries. The
// true end is stored in the first record of the next generation. nextGoal therefore walks backwards from "goal", one
// generation at a time.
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

// extend appends the log entries of "next" to x, skipping those that x already has. It appends nothing beyond the log
// index "last". *roomBytes is how many more bytes x may take, and shrinks with each entry. The result is true if the
// caller should continue with the next journal record.
func (x *Excerpt) extend(next Excerpt, last uint64, roomBytes *int) bool {
	next.skipTo(x.end().Index)
	if next.After != x.end() || len(next.Entries) == 0 {
		return false
	}
	if len(x.Entries) == 0 {
		x.Time, x.Voters = next.Time, next.Voters
	}
	for _, e := range next.Entries {
		*roomBytes -= raftmsg.EntrySize(e)
		if e.GetIndex() > last || (*roomBytes < 0 && len(x.Entries) > 0) {
			return false
		}
		x.Entries = append(x.Entries, e)
	}
	return true
}
