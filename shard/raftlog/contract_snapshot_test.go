package raftlog_test

import (
	"testing"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
	"go.etcd.io/raft/v3/tracker"

	"github.com/miruvor/miruvor/shard/raftlog"
	"github.com/miruvor/miruvor/shard/raftmsg"
)

func snapshotAt(at raftlog.Position, conf raftmsg.ConfState) raftmsg.Snapshot {
	return raftmsg.Snapshot{Metadata: raftmsg.SnapshotMetadata{Index: at.Index, Term: at.Term, ConfState: conf}}
}

// compact forgets all that the member has applied.
func (m *member) compact() { m.store.Compact(m.at.Index) }

// A follower behind the leader's first index gets the current state and configuration.
func TestContractALaggingFollowerGetsACurrentSnapshot(t *testing.T) {
	g := start(t, 1, 2, 3)
	leader := g.elect(1)
	behind := g.members[3]
	var sent []raftmsg.SnapshotMetadata
	cut := true
	g.drop = func(m raftmsg.Message) bool {
		if m.Type == raftpb.MsgSnap {
			sent = append(sent, m.Snapshot.Metadata)
		}
		return cut && m.To == 3
	}
	leader.propose("a", "b")
	leader.compact()
	leader.propose("c")
	cut = false

	g.tick(30, 1, 2, 3)
	leader.propose("d")
	if behind.at != leader.at || !behind.applied("6/2:d") {
		t.Fatalf("the leader stands at %v, the follower at %v", leader.at, behind.at)
	}
	if len(sent) == 0 || sent[len(sent)-1].Index != 5 {
		t.Fatalf("snapshots sent: %v", sent)
	}
}

// A replica ignores a snapshot whose configuration does not include it.
func TestContractASnapshotMustListItsReceiver(t *testing.T) {
	for name, voters := range map[string][]uint64{"without it": {1, 2, 3}, "with it": {1, 2, 22}} {
		t.Run(name, func(t *testing.T) {
			g := empty(t)
			receiver := g.join(22, raftlog.Position{Index: 1, Term: 1}, 1, 2, 3)
			snapshot := snapshotAt(raftlog.Position{Index: 50, Term: 2}, confOf(voters...))
			receiver.step(raftmsg.Message{Type: raftpb.MsgSnap, From: 1, To: 22, Term: 2, Snapshot: &snapshot})
			receiver.ready()
			if took, names := receiver.at.Index == 50, name == "with it"; took != names {
				t.Fatalf("it stands at %v", receiver.at)
			}
		})
	}
}

// A snapshot at or below the commit index changes nothing; the answer tells
// the leader where the replica stands.
func TestContractAnOldSnapshotIsAnswered(t *testing.T) {
	g := start(t, 1, 2, 3)
	g.elect(1).propose("a", "b", "c")
	receiver := g.members[2]
	receiver.compact() // or it would find the snapshot's place in its log
	at := receiver.at
	snapshot := snapshotAt(raftlog.Position{Index: 3, Term: 2}, confOf(1, 2, 3))
	receiver.step(raftmsg.Message{Type: raftpb.MsgSnap, From: 1, To: 2, Term: 2, Snapshot: &snapshot})
	receiver.ready()
	if receiver.at != at {
		t.Fatalf("it went from %v back to %v", at, receiver.at)
	}
	if len(g.net) != 1 || g.net[0].Type != raftpb.MsgAppResp || g.net[0].Index != at.Index {
		t.Fatalf("it answered %v", g.net)
	}
}

// If the leader compacts during a snapshot, replication to the peer pauses until the result is
// reported. The store always reports it, even if the receiver dies.
func TestContractASnapshotNeedsAReport(t *testing.T) {
	g := start(t, 1, 2, 3)
	leader := g.elect(1)
	leader.store.offer = func() raftmsg.Snapshot { return snapshotAt(leader.at, leader.conf) }
	g.kill(3)
	leader.reconfigure(33, -3)
	leader.propose("a", "b", "c")
	leader.compact()

	newcomer := g.join(33, raftlog.Position{Index: 1, Term: 1}, 1, 2, 3)
	var sent []raftmsg.Message
	g.drop = func(m raftmsg.Message) bool {
		if m.Type == raftpb.MsgSnap {
			sent = append(sent, m)
		}
		return m.Type == raftpb.MsgSnap
	}
	g.tick(1, 1)
	if len(sent) != 1 {
		t.Fatalf("the leader sent %d snapshots", len(sent))
	}
	leader.propose("d", "e")
	leader.compact()
	newcomer.step(sent[0])
	g.tick(200, 1, 2)
	if p := leader.node.Status().Progress[33]; p.State != tracker.StateSnapshot || len(sent) != 1 || newcomer.at == leader.at {
		t.Fatalf("without a report the leader is in %v with a peer at %v, after %d snapshots", p.State, newcomer.at, len(sent))
	}

	g.drop = nil
	leader.node.ReportSnapshot(33, raft.SnapshotFinish)
	g.tick(5, 1, 2)
	if newcomer.at != leader.at {
		t.Fatalf("after the report the newcomer stands at %v, the leader at %v", newcomer.at, leader.at)
	}
}

// Only recently active peers get a snapshot.
func TestContractAnInactivePeerGetsNoSnapshot(t *testing.T) {
	g := start(t, 1, 2, 3)
	leader := g.elect(1)
	leader.store.offer = func() raftmsg.Snapshot {
		t.Error("a snapshot was made")
		return snapshotAt(leader.at, leader.conf)
	}
	g.kill(3)
	g.tick(21, 1, 2) // two rounds of counting the quorum
	leader.propose("a", "b")
	leader.compact()
	leader.node.ReportUnreachable(3) // so that the leader begins again where 3 was
	leader.propose("c")
	g.tick(30, 1, 2)
}
