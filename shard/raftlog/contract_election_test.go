package raftlog_test

import (
	"errors"
	"strings"
	"testing"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/miruvor/miruvor/shard/raftlog"
	"github.com/miruvor/miruvor/shard/raftmsg"
)

// acknowledgedByTwo returns a group of three in which 1 leads and entry 3 is
// known to 1 and 2 only: 1 has applied it, 2 has appended it, 3 never heard.
func acknowledgedByTwo(t *testing.T) *group {
	t.Helper()
	g := start(t, 1, 2, 3)
	g.elect(1)
	g.drop = func(m raftmsg.Message) bool {
		return m.To == 3 || m.From == 3 || (m.To == 2 && emptyAppend(m))
	}
	g.members[1].propose("acknowledged")
	g.drop = nil
	if !g.members[1].applied("3/2:acknowledged") || g.members[2].at.Index != 2 || g.members[2].lastIndex() != 3 {
		t.Fatalf("the scene is not set: %v, %v", g.members[1].history, g.members[2].history)
	}
	return g
}

// A replica that keeps its ID after a log loss loses an acknowledged write, even with term and
// vote persisted and at most one process down. It must rejoin with a new ID.
func TestContractReusingAnIDAfterLogLossLosesAWrite(t *testing.T) {
	g := acknowledgedByTwo(t)
	former := g.members[2]
	forgetful := raftlog.Persisted{Base: former.at, HardState: former.store.HardState()}
	forgetful.HardState.Commit = former.at.Index
	g.resume(2, former.at, former.conf, forgetful)
	g.kill(1)

	g.elect(3).propose("instead")
	if !g.members[2].applied("4/3:instead") || g.members[3].applied("3/2:acknowledged") {
		t.Fatalf("no write was lost: %v", g.members[3].history)
	}
}

// In the same scenario a new ID saves the write: its votes do not count, so there is no leader
// until the group is recovered from what 1 has applied.
func TestContractANewReplicaIDCannotElect(t *testing.T) {
	g := acknowledgedByTwo(t)
	former := g.members[2]
	g.kill(1, 2)
	g.join(22, former.at, 1, 2, 3)

	g.tick(100, 3, 22)
	if g.members[3].leads() || g.members[22].leads() {
		t.Fatal("a leader was elected without the acknowledged write")
	}
}

// A leader never lowers a peer's match index. After a log loss, a heartbeat commits beyond the
// peer's last index, which panics.
func TestContractHeartbeatPanicsAfterLogLoss(t *testing.T) {
	g := start(t, 1, 2, 3)
	g.elect(1)
	at := g.members[2].at
	g.members[1].propose("a", "b", "c")

	g.join(2, at, 1, 2, 3)
	if text := panicOf(func() { g.tick(1, 1) }); !strings.Contains(text, "is out of range") {
		t.Fatalf("it panicked with %q", text)
	}
}

// Without heartbeats the same peer never catches up: the leader ignores its rejections and
// resends in a tight loop.
func TestContractPeerNeverCatchesUpAfterLogLoss(t *testing.T) {
	g := start(t, 1, 2, 3)
	g.elect(1)
	at := g.members[2].at
	g.members[1].propose("a", "b", "c")

	g.join(2, at, 1, 2, 3)
	g.drop = func(m raftmsg.Message) bool { return m.Type == raftpb.MsgHeartbeat && m.To == 2 }
	g.delivered = 0
	g.members[1].propose("d", "e")
	progress := g.members[1].node.Status().Progress[2]
	if g.members[2].lastIndex() != at.Index || progress.Match <= at.Index {
		t.Fatalf("the leader believes %d, the follower holds %d", progress.Match, g.members[2].lastIndex())
	}
	if g.storms == 0 || g.delivered < 1000 {
		t.Fatalf("no storm: %d messages", g.delivered)
	}
}

// Non-members vote when asked. Elections are safe because the candidate counts only the
// members it knows.
func TestContractVotesOfNonMembersDoNotCount(t *testing.T) {
	g := start(t, 1, 2, 3)
	stranger := g.join(99, raftlog.Position{Index: 1, Term: 1}, 1, 2, 3)
	stranger.step(raftmsg.Message{Type: raftpb.MsgVote, From: 1, To: 99, Term: 5, Index: 9, LogTerm: 4})
	stranger.ready()
	if len(g.net) != 1 || g.net[0].Type != raftpb.MsgVoteResp || g.net[0].Reject {
		t.Fatalf("it answered %v", g.net)
	}
	if err := g.members[1].node.Step(g.net[0].Raft()); !errors.Is(err, raft.ErrStepPeerNotFound) {
		t.Fatalf("the candidate takes the vote: %v", err)
	}
}

// A replica that is not in its own configuration does not campaign.
func TestContractANewReplicaIDDoesNotCampaign(t *testing.T) {
	g := empty(t)
	fresh := g.join(22, raftlog.Position{Index: 7, Term: 3}, 1, 2, 3)
	g.tick(100, 22)
	if term := fresh.node.BasicStatus().GetTerm(); term != 3 || fresh.node.BasicStatus().RaftState != raft.StateFollower {
		t.Fatalf("it is a %v in term %d", fresh.node.BasicStatus().RaftState, term)
	}
}

// The terms of a generation start at generation << 32: etcd-raft accepts a
// floor far above the term of the last entry, and messages of earlier terms
// then change nothing.
func TestContractTermsMayStartAtAFloor(t *testing.T) {
	const floor = 5 << 32
	at, conf := raftlog.Position{Index: 100, Term: 7}, confOf(11, 12, 13)
	g := empty(t)
	for _, id := range conf.Voters {
		g.start(id, at, conf, raftlog.New(1, 5, 1, at, conf, floor))
	}
	g.elect(11).propose("x")
	for id, m := range g.members {
		if !m.applied("102/21474836481:x") {
			t.Fatalf("member %d applied %v", id, m.history)
		}
	}

	g.members[12].step(raftmsg.Message{
		Type: raftpb.MsgApp, From: 13, To: 12, Term: 8, Index: 100, LogTerm: 7, Commit: 101,
		Entries: raftmsg.Entries{{Index: 101, Term: 8}}.Raft(),
	})
	g.settle()
	if last, _ := g.members[12].store.Term(101); last != floor+1 {
		t.Fatalf("an old generation's append put term %d at 101", last)
	}
}

// A restarted replica knows no leader and votes at once, despite its earlier promise. It must
// withhold votes while a lease may still be valid.
func TestContractRestartLosesTheLeasePromise(t *testing.T) {
	g := start(t, 1, 2, 3)
	leader := g.elect(1)
	g.drop = func(m raftmsg.Message) bool { return m.From == 1 && m.To == 3 }
	g.tick(25, 1, 2, 3)
	if !leader.leads() {
		t.Fatal("the promise of 2 did not keep 3 from winning")
	}
	// Right after 2 confirmed the leader once more, it is restarted.
	leader.read("renewal")
	if len(leader.reads) != 1 {
		t.Fatalf("2 did not confirm: %v", leader.reads)
	}
	g.resume(2, g.members[2].at, g.members[2].conf, g.members[2].kept())
	g.drop = func(m raftmsg.Message) bool { return m.From == 1 || m.To == 1 }
	g.successor(9, 2, 3) // one tick less than the election timeout
}

// The last acknowledgement of a dead replica may still commit an entry, so a running leader's
// report cannot replace a seal.
func TestContractALateAcknowledgementCommits(t *testing.T) {
	g := start(t, 1, 2, 3)
	leader := g.elect(1)
	var late []raftmsg.Message
	g.drop = func(m raftmsg.Message) bool {
		if m.From == 2 && m.Type == raftpb.MsgAppResp {
			late = append(late, m)
			return true
		}
		return m.To == 3
	}
	leader.propose("e")
	reported := leader.at.Index
	g.kill(2, 3)
	for _, m := range late {
		leader.step(m)
	}
	g.settle()
	if leader.at.Index <= reported {
		t.Fatalf("nothing was committed behind %d", reported)
	}
}

// A committed configuration change that is not applied yet keeps a replica
// from campaigning, even when the leader asks it to: an applier that stalls
// delays the next election.
func TestContractAnUnappliedChangeForbidsCampaigning(t *testing.T) {
	g := start(t, 1, 2, 3)
	leader := g.elect(1)
	transferee := g.members[2]
	transferee.lazy = true
	leader.reconfigure(4)
	g.tick(2, 1)
	if transferee.node.BasicStatus().GetCommit() <= transferee.at.Index {
		t.Fatal("the scene is not set: the transferee knows of no commit")
	}

	leader.node.TransferLeader(2)
	g.settle()
	if transferee.node.BasicStatus().RaftState != raft.StateFollower {
		t.Fatal("the transferee campaigns")
	}
	g.tick(11, 1, 3) // the transfer times out
	transferee.wake()
	g.settle()
	leader.node.TransferLeader(2)
	g.settle()
	if !transferee.leads() {
		t.Fatal("the transferee does not lead, though it applied the change")
	}
}

// A follower with a live leader ignores candidates until any message carries a higher term:
// here a response to its own old request.
func TestContractAHigherTermBreaksTheLeasePromise(t *testing.T) {
	g := start(t, 1, 2, 3)
	g.elect(1)
	term := g.members[1].node.BasicStatus().GetTerm()
	asks := raftmsg.Message{Type: raftpb.MsgVote, From: 3, To: 2, Term: term + 1, Index: 9, LogTerm: term}
	answers := func() []raftmsg.Message {
		g.net = nil
		g.members[2].step(asks)
		g.members[2].ready()
		return g.net
	}
	if said := answers(); len(said) != 0 {
		t.Fatalf("it says %v", said)
	}
	g.members[2].step(raftmsg.Message{Type: raftpb.MsgPreVoteResp, From: 3, To: 2, Term: term + 1, Reject: true})
	if said := answers(); len(said) != 1 || said[0].Type != raftpb.MsgVoteResp || said[0].Reject {
		t.Errorf("it says %v", said)
	}
}
