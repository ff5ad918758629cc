package raftlog

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
	"pgregory.net/rapid"

	"github.com/miruvor/miruvor/shard/raftmsg"
)

// Under random appends, conflicts and compactions a log equals a plain list of entries.
// Replaying its frames gives the same log, and returned entries never change.
func TestLogMatchesItsReplayedFrames(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		l := New(7, 1, 9, Position{1, 1}, raftmsg.ConfState{Voters: []uint64{9}}, 1)
		m := &model{kept: Persisted{Shard: 7, Generation: 1, Peer: 9}, commit: 1}
		m.add(l.Image())
		var lent []loan
		for i, n := 0, rapid.IntRange(1, 30).Draw(t, "steps"); i < n; i++ {
			switch rapid.IntRange(0, 4).Draw(t, "step") {
			case 0, 1:
				m.append(t, l)
			case 2:
				m.commitAndApply(t, l)
			case 3:
				l.Compact(rapid.Uint64Range(0, m.kept.Last().Index+2).Draw(t, "compact"))
				m.add(l.Image())
			case 4:
				l = m.restore(t, l)
			}
			lent = append(lent, m.compare(t, l))
		}
		for _, x := range lent {
			if got := text(x.entries); got != x.text {
				t.Fatalf("entries handed out as %s became %s", x.text, got)
			}
		}
	})
}

// model is what segments would hold, and where commit and machine stand.
type model struct {
	kept            Persisted
	commit, applied uint64
	term            uint64
}

type loan struct {
	entries []*raftpb.Entry
	text    string
}

func text(entries []*raftpb.Entry) string {
	var b strings.Builder
	for _, e := range entries {
		fmt.Fprintf(&b, "%d/%d %s;", e.GetTerm(), e.GetIndex(), e.Data)
	}
	return b.String()
}

func (m *model) add(f Frame) {
	if f.Kind == Image {
		m.kept.Base, m.kept.HardState, m.kept.Entries = f.Base, f.HardState, slices.Clone(f.Entries)
		return
	}
	if !f.HardState.IsEmpty() {
		m.kept.HardState = f.HardState
	}
	if len(f.Entries) > 0 {
		m.kept.Entries = append(slices.Clone(m.kept.Entries[:f.Entries[0].GetIndex()-m.kept.Base.Index-1]), f.Entries...)
	}
}

// append puts a few entries of a new term behind any that is not committed.
func (m *model) append(t *rapid.T, l *Log) {
	m.term++
	first := rapid.Uint64Range(max(m.commit, m.kept.Base.Index)+1, m.kept.Last().Index+1).Draw(t, "first")
	entries := make([]*raftpb.Entry, rapid.IntRange(1, 4).Draw(t, "entries"))
	for i := range entries {
		entries[i] = raftmsg.Entry{Index: first + uint64(i), Term: m.term + 1, Data: fmt.Append(nil, m.term, i)}.Raft()
	}
	m.add(l.Append(raftmsg.HardState{Term: m.term + 1, Commit: m.commit}, entries))
}

func (m *model) commitAndApply(t *rapid.T, l *Log) {
	m.commit = rapid.Uint64Range(m.commit, m.kept.Last().Index).Draw(t, "commit")
	m.add(l.Append(raftmsg.HardState{Term: m.term + 1, Commit: m.commit}, nil))
	at := rapid.Uint64Range(max(m.applied, m.kept.Base.Index), m.commit).Draw(t, "applied")
	m.applied = at
	term, err := l.Term(at)
	if err != nil {
		t.Fatal(err)
	}
	l.Applied(Position{at, term}, nil)
}

func (m *model) restore(t *rapid.T, l *Log) *Log {
	again, err := Restore(m.kept, l.applied, l.conf, 1)
	if err != nil {
		t.Fatal(err)
	}
	return again
}

func (m *model) compare(t *rapid.T, l *Log) loan {
	first, _ := l.FirstIndex()
	last, _ := l.LastIndex()
	if first != m.kept.Base.Index+1 || last != m.kept.Last().Index {
		t.Fatalf("the log holds [%d, %d], want (%d, %d]", first, last, m.kept.Base.Index, m.kept.Last().Index)
	}
	if h := l.HardState(); h != m.kept.HardState {
		t.Fatalf("hard state %v, want %v", h, m.kept.HardState)
	}
	bytes := 0
	for i := range m.kept.Entries {
		bytes += size(m.kept.Entries[i])
	}
	if l.Bytes() != bytes {
		t.Fatalf("%d bytes, want %d", l.Bytes(), bytes)
	}
	if last < first {
		return loan{}
	}
	got, err := l.Entries(first, last+1, 1<<30)
	if err != nil || text(got) != text(m.kept.Entries) {
		t.Fatalf("entries %s, want %s: %v", text(got), text(m.kept.Entries), err)
	}
	return loan{got, text(got)}
}

func TestReadRespectsItsSizeLimit(t *testing.T) {
	l := New(7, 1, 9, Position{1, 1}, raftmsg.ConfState{}, 1)
	l.Append(raftmsg.HardState{}, raftmsg.Entries{{Index: 2, Term: 1}, {Index: 3, Term: 1}, {Index: 4, Term: 1}}.Raft())
	one := uint64(raftmsg.EntrySize((raftmsg.Entry{Index: 2, Term: 1}.Raft())))
	for _, c := range []struct {
		limit uint64
		want  int
	}{{0, 1}, {one, 1}, {2*one - 1, 1}, {2 * one, 2}, {1 << 20, 3}} {
		got, err := l.Entries(2, 5, c.limit)
		if err != nil || len(got) != c.want {
			t.Errorf("at most %d bytes: %d entries, want %d: %v", c.limit, len(got), c.want, err)
		}
	}
	if _, err := l.Entries(1, 3, 1); !errors.Is(err, raft.ErrCompacted) {
		t.Errorf("entries below the base: %v", err)
	}
}

// Restore rejects a log that is inconsistent with the state (R30).
func TestRestoreRejectsAnInconsistentLog(t *testing.T) {
	entries := raftmsg.Entries{{Index: 6, Term: 2}, {Index: 7, Term: 3}}.Raft()
	kept := func(commit uint64) Persisted {
		return Persisted{Peer: 9, Base: Position{5, 2}, HardState: raftmsg.HardState{Term: 3, Vote: 4, Commit: commit}, Entries: entries}
	}
	for _, c := range []struct {
		what    string
		kept    Persisted
		applied Position
		floor   uint64
		want    string // of the error
		term    uint64
		vote    uint64
		last    uint64
	}{
		{"all is well", kept(6), Position{6, 2}, 1, "", 3, 4, 7},
		{"the state ends before the log begins", kept(6), Position{4, 2}, 1, "starts after 5", 0, 0, 0},
		{"the log ends before its commit", kept(9), Position{6, 2}, 1, "before its commit index 9", 0, 0, 0},
		{"the state is of another term: the tail is void", kept(6), Position{6, 3}, 1, "", 3, 4, 6},
		{"the state knows a later term: the vote is void", kept(5), Position{6, 8}, 1, "", 8, 0, 6},
		{"a new generation's floor: the vote is void", kept(6), Position{6, 2}, 1 << 32, "", 1 << 32, 0, 7},
		{"the state is ahead of the log", kept(7), Position{9, 3}, 1, "", 3, 4, 9},
	} {
		t.Run(c.what, func(t *testing.T) {
			l, err := Restore(c.kept, c.applied, raftmsg.ConfState{}, c.floor)
			if c.want != "" {
				if err == nil || !strings.Contains(err.Error(), c.want) {
					t.Fatalf("got %v, want an error that says %q", err, c.want)
				}
				return
			}
			if err != nil {
				t.Fatal(err)
			}
			last, _ := l.LastIndex()
			if h := l.HardState(); h.Term != c.term || h.Vote != c.vote || last != c.last {
				t.Fatalf("hard state %v, last index %d; want term %d, vote %d, last %d", h, last, c.term, c.vote, c.last)
			}
		})
	}
}

func TestAnEmptyLogCompactsToNothing(t *testing.T) {
	l := New(7, 1, 9, Position{1, 1}, raftmsg.ConfState{}, 1)
	l.CompactTo(0, 100)
	l.Compact(100)
	if l.Base() != (Position{1, 1}) || l.Bytes() != 0 {
		t.Fatalf("base %v, %d bytes", l.Base(), l.Bytes())
	}
}
