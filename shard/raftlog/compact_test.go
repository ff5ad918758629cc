package raftlog

import (
	"testing"

	"github.com/miruvor/miruvor/shard/raftmsg"
)

// long returns a log that keeps entries 2 to n of 1000 bytes each, all applied.
func long(n uint64) *Log {
	l := New(7, 1, 9, Position{1, 1}, raftmsg.ConfState{Voters: []uint64{9}}, 1)
	for i := uint64(2); i <= n; i++ {
		l.Append(raftmsg.HardState{Term: 1, Commit: i}, raftmsg.Entries{{Index: i, Term: 1, Data: make([]byte, 1000)}}.Raft())
	}
	l.Applied(Position{n, 1}, nil)
	return l
}

// CompactTo keeps the newest entries that fit, and all behind the floor.
func TestCompactTo(t *testing.T) {
	one := size(raftmsg.Entry{Data: make([]byte, 1000)}.Raft())
	for _, c := range []struct {
		what        string
		keep        int
		floor, base uint64
	}{
		{"nothing must go", 100 * one, 11, 1},
		{"four fit", 4 * one, 11, 7},
		{"four fit, but not five with all their bytes", 5*one - 1, 11, 7},
		{"the floor holds the rest", 4 * one, 5, 5},
		{"the floor lies below", 0, 1, 1},
		{"all may go", 0, 11, 11},
		{"the floor lies beyond the end", 0, 99, 11},
	} {
		l := long(11)
		l.CompactTo(c.keep, c.floor)
		if l.Base().Index != c.base {
			t.Errorf("%s: the base is %d, want %d", c.what, l.Base().Index, c.base)
		}
	}
}

// Unapplied entries are not compacted.
func TestCompactionStopsAtTheAppliedIndex(t *testing.T) {
	l := long(11)
	l.Append(raftmsg.HardState{}, raftmsg.Entries{{Index: 12, Term: 1}, {Index: 13, Term: 1}}.Raft())
	l.Compact(13)
	if l.Base().Index != 11 {
		t.Fatalf("the base is %d, applied is 11", l.Base().Index)
	}
}

// Compaction releases the entries' data as well as their slots in the slice.
func TestCompactionFreesMemory(t *testing.T) {
	l := long(1001)
	l.Compact(991)
	if n := cap(l.entries); n > 100 {
		t.Fatalf("10 entries are kept in an array of %d", n)
	}
	if e, err := l.Entries(992, 1002, 1<<20); err != nil || len(e) != 10 || e[0].GetIndex() != 992 {
		t.Fatalf("the entries left are %v: %v", e, err)
	}
}

// An append must not use the spare capacity of the slice passed to Restore.
func TestRestoredLogDoesNotOverwriteTheCallersArray(t *testing.T) {
	array := raftmsg.Entries{{Index: 2, Term: 1}, {Index: 3, Term: 1}, {Index: 4, Term: 1, Data: []byte("other's")}}.Raft()
	l, err := Restore(Persisted{Peer: 9, Base: Position{1, 1}, HardState: raftmsg.HardState{Term: 1, Commit: 1}, Entries: array[:2]},
		Position{1, 1}, raftmsg.ConfState{}, 1)
	if err != nil {
		t.Fatal(err)
	}
	l.Append(raftmsg.HardState{}, raftmsg.Entries{{Index: 4, Term: 1, Data: []byte("own")}}.Raft())
	if string(array[2].Data) != "other's" {
		t.Fatalf("the rest of the array became %q", array[2].Data)
	}
}

// The log copies the configuration on the way in and out.
func TestTheConfigurationIsNotShared(t *testing.T) {
	given := raftmsg.ConfState{Voters: []uint64{1, 2, 3}}
	l := New(7, 1, 9, Position{1, 1}, given, 1)
	given.Voters[0] = 66
	_, asked, _ := l.InitialState()
	asked.Voters[1] = 77
	if _, conf, _ := l.InitialState(); conf.Voters[0] != 1 || conf.Voters[1] != 2 {
		t.Fatalf("the voters became %v", conf.Voters)
	}

	given = raftmsg.ConfState{Voters: []uint64{4, 5}}
	l.Applied(Position{1, 1}, &given)
	given.Voters[0] = 88
	if _, conf, _ := l.InitialState(); conf.Voters[0] != 4 {
		t.Fatalf("the voters became %v", conf.Voters)
	}
}
