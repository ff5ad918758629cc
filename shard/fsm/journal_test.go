package fsm

import (
	"testing"

	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/engine"
	"github.com/miruvor/miruvor/shard/engine/mem"
	"github.com/miruvor/miruvor/shard/raftlog"
	"github.com/miruvor/miruvor/shard/raftmsg"
)

func positionIn(generation, index uint64) raftlog.Position {
	return raftlog.Position{Index: index, Term: generation<<32 + 1}
}

// branchedJournal has generation 1 up to index 20, of which a recovery has kept 15, and generation 3 up to 30.
// The time of each entry is its index.
func branchedJournal(t *testing.T) *mem.Engine {
	e := mem.New(mem.Options{})
	conf := Configuration{ConfState: raftmsg.ConfState{Voters: []uint64{7}}}
	for _, batch := range [][2]raftlog.Position{
		{positionIn(1, 5), positionIn(1, 12)},
		{positionIn(1, 10), positionIn(1, 20)},
		{positionIn(1, 15), positionIn(3, 30)},
	} {
		var j journal
		from, to := batch[0], batch[1]
		for i := from.Index + 1; i <= to.Index; i++ {
			entry := raftmsg.Entry{Index: i, Term: to.Term, Data: command.AppendHeader(nil, command.Header{Time: i})}.Raft()
			j.add(entry, &State{Applied: from, Time: from.Index}, &conf)
		}
		b := e.NewBatch()
		b.Put(engine.Local, []byte("k"), nil)
		j.flush(b, 1)
		if err := e.Commit(b, false); err != nil {
			t.Fatal(err)
		}
	}
	return e
}

func TestExcerptsFollowTheWayToTheGoal(t *testing.T) {
	e := branchedJournal(t)
	for name, c := range map[string]struct {
		after, goal, want raftlog.Position
		maxBytes          int
	}{
		"over records that overlap":       {positionIn(1, 7), positionIn(1, 18), positionIn(1, 18), 1000},
		"one entry beyond the limit":      {positionIn(1, 7), positionIn(1, 18), positionIn(1, 8), 1},
		"to where a generation was ended": {positionIn(1, 7), positionIn(3, 25), positionIn(1, 15), 1000},
		"into the next generation":        {positionIn(1, 15), positionIn(3, 25), positionIn(3, 25), 1000},
		"not from an abandoned entry":     {positionIn(1, 17), positionIn(3, 25), positionIn(1, 17), 1000},
		"not from a skipped generation":   {positionIn(2, 12), positionIn(3, 25), positionIn(2, 12), 1000},
		"not from before the journal":     {positionIn(1, 4), positionIn(1, 18), positionIn(1, 4), 1000},
		"not to an unknown generation":    {positionIn(1, 7), positionIn(4, 40), positionIn(1, 7), 1000},
	} {
		x, err := ReadExcerpt(e, 1, c.after, c.goal, c.maxBytes)
		if err != nil || x.end() != c.want || (len(x.Entries) > 0 && x.Time != c.after.Index) {
			t.Errorf("%s: it leads from time %d to %v, want %v: %v", name, x.Time, x.end(), c.want, err)
		}
	}
}

func TestAnExcerptJoinsOnlyItsOwnHistory(t *testing.T) {
	at, goal := positionIn(1, 15), positionIn(3, 25)
	x, err := ReadExcerpt(branchedJournal(t), 1, at, goal, 1000)
	if err != nil {
		t.Fatal(err)
	}
	own := State{Generation: 1, Applied: at, Time: 15, VersionBase: versionOrigin}
	if s, c, err := x.Join(own, Configuration{}, goal); err != nil || s != own.InGeneration(3) || c.Index != 15 || !c.Votes(7) {
		t.Errorf("it begins the generation with %+v and %+v: %v", s, c, err)
	}
	for name, s := range map[string]State{
		"index":      {Generation: 1, Applied: positionIn(1, 14), Time: 15},
		"term":       {Generation: 1, Applied: raftlog.Position{Index: 15, Term: at.Term + 1}, Time: 15},
		"time":       {Generation: 1, Applied: at, Time: 16},
		"generation": {Generation: 4, Applied: at, Time: 15},
	} {
		if _, _, err := x.Join(s, Configuration{}, goal); err == nil {
			t.Errorf("it joins a state of another %s", name)
		}
	}
	if _, _, err := x.Join(own, Configuration{}, positionIn(3, 24)); err == nil {
		t.Error("it may lead beyond the goal")
	}
}

func TestATruncatedRecordOfTheJournalIsRefused(t *testing.T) {
	records, _ := branchedJournal(t).ReadJournal(streamOf(1, positionIn(3, 0)), 0)
	for n := range records[0] {
		if _, err := parseExcerpt(records[0][:n]); err == nil {
			t.Fatalf("%d of %d bytes pass", n, len(records[0]))
		}
	}
}
