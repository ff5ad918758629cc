package raftlog_test

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
	"pgregory.net/rapid"

	"github.com/miruvor/miruvor/shard/raftlog"
	"github.com/miruvor/miruvor/shard/raftmsg"
)

// A hard state that commits nothing makes etcd-raft panic over an applied
// state, and an empty one lets terms run backwards: a log never has either.
func TestContractHardStates(t *testing.T) {
	at, conf := raftlog.Position{Index: 10, Term: 5}, confOf(1)
	lie := func(hard raftmsg.HardState) *storage {
		return &storage{Log: raftlog.New(1, 1, 1, at, conf, 0), hard: &hard}
	}
	text := panicOf(func() { empty(t).run(1, at, conf, lie(raftmsg.HardState{Term: 5, Vote: 1})) })
	if !strings.Contains(text, "state.commit 0 is out of range [10, 10]") {
		t.Errorf("without a commit it panicked with %q", text)
	}

	g := empty(t)
	g.run(1, at, conf, lie(raftmsg.HardState{}))
	g.elect(1)
	if m := g.members[1]; m.history[0] != "11/1:" {
		t.Errorf("without a hard state it applied %v", m.history)
	}

	g = empty(t)
	g.join(1, at, 1)
	g.elect(1)
	if m := g.members[1]; m.history[0] != "11/6:" {
		t.Errorf("with the log's own hard state it applied %v", m.history)
	}
}

// Config.Applied beyond the commit index panics.
func TestContractAppliedBeyondCommit(t *testing.T) {
	g := empty(t)
	g.change = func(c *raft.Config) { c.Applied = 11 }
	text := panicOf(func() { g.join(1, raftlog.Position{Index: 10, Term: 5}, 1) })
	if !strings.Contains(text, "applied(11) is out of range") {
		t.Fatalf("it panicked with %q", text)
	}
}

// Raft never checks a message's recipient: one for the former incarnation crashes the next.
// The caller must check.
func TestContractMisaddressedMessagesAreAccepted(t *testing.T) {
	g := start(t, 1, 2, 3)
	leader := g.elect(1)
	at := g.members[2].at
	leader.propose("a", "b", "c")
	next := g.join(22, at, 1, 2, 3)

	g.drop = func(m raftmsg.Message) bool {
		if m.To == 2 && m.Type == raftpb.MsgHeartbeat {
			if text := panicOf(func() { next.step(m) }); !strings.Contains(text, "out of range") {
				t.Errorf("it panicked with %q", text)
			}
		}
		return true
	}
	g.tick(1, 1)
}

// A proposal that arrives twice is applied twice, so proposals are neither
// forwarded nor taken from the wire.
func TestContractProposalsAreNotDeduplicated(t *testing.T) {
	g := start(t, 1, 2, 3)
	leader := g.elect(1)
	for range 2 {
		leader.step(raftmsg.Message{Type: raftpb.MsgProp, From: 2, To: 1, Entries: raftmsg.Entries{{Data: []byte("p")}}.Raft()})
	}
	g.settle()
	if !leader.applied("3/2:p") || !leader.applied("4/2:p") {
		t.Fatalf("it applied %v", leader.history)
	}
	if err := g.members[2].node.Propose([]byte("q")); !errors.Is(err, raft.ErrProposalDropped) {
		t.Fatalf("a follower takes proposals: %v", err)
	}
}

// The leader copies a proposal, data included. So the buffer of a proposal is free once Propose has returned.
func TestContractProposingCopiesTheData(t *testing.T) {
	g := start(t, 1, 2, 3)
	leader := g.elect(1)
	data := []byte("p")
	g.do(leader.node.Propose(data))
	clear(data)
	g.settle()
	if !leader.applied("3/2:p") {
		t.Fatalf("the leader has applied %q", leader.history)
	}
}

// The contents of a Ready never change: another goroutine may marshal the messages later, and
// segments and appliers may retain the entries.
func TestContractReadyContentsAreImmutable(t *testing.T) {
	rapid.Check(t, func(r *rapid.T) {
		g := start(t, 1, 2, 3)
		var lent []loan
		for _, m := range g.members {
			m.lend = func(message *raftpb.Message) { lent = append(lent, loan{message, fmt.Sprint(message)}) }
		}
		for range rapid.IntRange(5, 40).Draw(r, "steps") {
			m := g.members[rapid.Uint64Range(1, 3).Draw(r, "member")]
			deaf := rapid.Uint64Range(0, 3).Draw(r, "deaf")
			g.drop = func(x raftmsg.Message) bool { return x.To == deaf || x.From == deaf }
			switch rapid.IntRange(0, 3).Draw(r, "step") {
			case 0:
				_ = m.node.Campaign()
			case 1, 2: // only a leader takes them
				_ = m.node.Propose([]byte("a"))
				_ = m.node.Propose([]byte("b"))
			case 3:
				m.compact()
			}
			g.settle()
		}
		for _, l := range lent {
			if now := fmt.Sprint(l.message); now != l.text {
				r.Fatalf("what was handed out as %s became %s", l.text, now)
			}
		}
	})
}

// The same holds for entries that are still being written when a new leader
// overwrites them.
func TestContractTruncationDoesNotModifyInflightEntries(t *testing.T) {
	g := start(t, 1, 2, 3)
	follower := g.members[2]
	var lent []loan
	follower.lend = func(m *raftpb.Message) { lent = append(lent, loan{m, fmt.Sprint(m)}) }
	follower.slow = true
	from := func(leader, term, index, logTerm uint64, data ...string) raftmsg.Message {
		m := raftmsg.Message{Type: raftpb.MsgApp, From: leader, To: 2, Term: term, Index: index, LogTerm: logTerm}
		for i, d := range data {
			m.Entries = append(m.Entries, raftmsg.Entry{Term: term, Index: index + 1 + uint64(i), Data: []byte(d)}.Raft())
		}
		return m
	}
	follower.step(from(1, 2, 1, 1, "a", "b", "c"))
	follower.ready()
	follower.step(from(3, 3, 2, 2, "x", "y"))
	follower.ready()

	if last, _ := follower.store.Term(4); last != 3 || len(lent) < 2 {
		t.Fatalf("nothing was overwritten: term %d at 4 after %d messages", last, len(lent))
	}
	for _, l := range lent {
		if now := fmt.Sprint(l.message); now != l.text {
			t.Fatalf("what was handed out as %s became %s", l.text, now)
		}
	}
}

// loan is a message that was handed out and what it said then.
type loan struct {
	message *raftpb.Message
	text    string
}
