package shard

import (
	"testing"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/shard/fsm"
	"github.com/miruvor/miruvor/shard/raftlog"
	"github.com/miruvor/miruvor/shard/raftmsg"
)

// A replica loses an election, receives the winner's entries and is removed. The leader has
// not applied the removal yet, and commits entries that the replica has dropped.
func TestARemovedReplicaClampsTheCommitIndex(t *testing.T) {
	me, leader := ident.PeerID(replicaID(1, 1)), replicaID(2, 1)
	before := fsm.Configuration{Index: 1, ConfState: raftmsg.ConfState{Voters: []uint64{uint64(me), leader}}}
	after := fsm.Configuration{Index: 2, ConfState: raftmsg.ConfState{Voters: []uint64{leader}}, Departed: []ident.PeerID{me}}
	at := raftlog.Position{Index: 1, Term: 1}
	log := raftlog.New(1, 1, me, at, before.ConfState, 1)
	log.Append(raftmsg.HardState{Term: 2, Vote: uint64(me), Commit: 2}, raftmsg.Entries{{Index: 2, Term: 2}, {Index: 3, Term: 2}}.Raft())
	r, err := NewReplica(Identity{1, 1, me}, log, at, before, 1, true, Config{Clock: func() uint64 { return 1 }})
	if err != nil {
		t.Fatal(err)
	}
	r.Applied(reconfiguring(nil, after), raftlog.Position{Index: 2, Term: 2})
	if last, _ := log.LastIndex(); !r.Status().Removed || last != 2 {
		t.Fatalf("removed: %v, and the log ends at %d", r.Status().Removed, last)
	}
	r.Step(1, raftmsg.Message{Type: raftpb.MsgHeartbeat, From: leader, To: uint64(me), Term: 2, Commit: 3})
	if commit := r.Status().Commit; commit != 2 {
		t.Errorf("it takes %d for committed", commit)
	}
}

// The truncated entries were still being synced. The leader resends them, and the old sync
// must not count for the new copies.
func TestARemovedReplicaIgnoresTheSyncOfTruncatedEntries(t *testing.T) {
	me, leader := ident.PeerID(replicaID(1, 1)), replicaID(2, 1)
	before := fsm.Configuration{Index: 1, ConfState: raftmsg.ConfState{Voters: []uint64{uint64(me), leader}}}
	after := fsm.Configuration{Index: 2, ConfState: raftmsg.ConfState{Voters: []uint64{leader}}, Departed: []ident.PeerID{me}}
	at := raftlog.Position{Index: 1, Term: 1}
	log := raftlog.New(1, 1, me, at, before.ConfState, 1)
	log.Append(raftmsg.HardState{Term: 2, Vote: uint64(me), Commit: 2}, raftmsg.Entries{{Index: 2, Term: 2}}.Raft())
	r, err := NewReplica(Identity{1, 1, me}, log, at, before, 1, true, Config{Clock: func() uint64 { return 1 }})
	if err != nil {
		t.Fatal(err)
	}
	late := raftmsg.Message{
		Type: raftpb.MsgApp, From: leader, To: uint64(me), Term: 2, Index: 2, LogTerm: 2, Commit: 3,
		Entries: raftmsg.Entries{{Index: 3, Term: 2}}.Raft(),
	}
	r.Step(1, late)
	var syncing, out Outbox
	r.Ready(&syncing)
	r.Applied(reconfiguring(nil, after), raftlog.Position{Index: 2, Term: 2})
	r.Step(1, late)
	for _, reply := range syncing.Replies {
		r.Persisted(reply, &out)
	}
	r.Ready(&out)
	if last, _ := log.LastIndex(); last != 3 {
		t.Errorf("the log ends at %d, and raft takes 3 for kept", last)
	}
}
