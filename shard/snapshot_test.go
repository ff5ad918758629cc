package shard

import (
	"slices"
	"testing"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/shard/fsm"
	"github.com/miruvor/miruvor/shard/raftlog"
	"github.com/miruvor/miruvor/shard/raftmsg"
)

// A follower receives a snapshot while its applier holds a configuration change. Raft already
// uses the snapshot's configuration and must not see the older change.
func TestConfChangeAppliedDuringSnapshotInstallSkipsRaft(t *testing.T) {
	me, other, third := ident.PeerID(replicaID(1, 1)), replicaID(2, 1), replicaID(3, 1)
	before := fsm.Configuration{Index: 1, ConfState: raftmsg.ConfState{Voters: []uint64{uint64(me), other}}}
	after := fsm.Configuration{Index: 3, ConfState: raftmsg.ConfState{Voters: []uint64{uint64(me), other, third}}}
	at := raftlog.Position{Index: 1, Term: 1}
	r, err := NewReplica(Identity{1, 1, me}, raftlog.New(1, 1, me, at, before.ConfState, 1), at, before, 1, true,
		Config{Clock: func() uint64 { return 1 }})
	if err != nil {
		t.Fatal(err)
	}
	staged := &Staged{Generation: 1, Message: raftmsg.Message{
		Type: raftpb.MsgSnap, From: other, To: uint64(me), Term: 1,
		Snapshot: &raftmsg.Snapshot{Metadata: raftmsg.SnapshotMetadata{Index: 9, Term: 1, ConfState: after.ConfState}},
	}}
	if !r.Restore(staged) {
		t.Fatal("the state is refused")
	}
	// One change is applied before raft decides, which hears of it, and one
	// while the replica switches, which it knows already.
	joint := raftmsg.ConfChangeV2{Transition: raftpb.ConfChangeTransitionJointExplicit, Changes: []raftmsg.ConfChangeSingle{{NodeID: third}}}
	entered := raftmsg.ConfState{Voters: after.Voters, VotersOutgoing: before.Voters}
	r.Applied(reconfiguring(&joint, fsm.Configuration{Index: 2, ConfState: entered}), raftlog.Position{Index: 2, Term: 1})
	var out Outbox
	r.Ready(&out)
	if len(out.Installs) != 1 || !r.Switching() {
		t.Fatalf("%d installs, switching: %v", len(out.Installs), r.Switching())
	}
	r.Applied(reconfiguring(&raftmsg.ConfChangeV2{}, after), raftlog.Position{Index: 3, Term: 1})
	if err := r.conf.Raft().Equivalent(after.Raft()); err != nil {
		t.Error(err)
	}
	r.Installed(after, &out)
	if r.Switching() || r.applied != 9 {
		t.Errorf("it stands at %d, switching: %v", r.applied, r.Switching())
	}
}

// The leader counts the response towards a majority, so it must not come before the data is durable (R27).
func TestSnapshotIsAcknowledgedOnlyAfterItsInstall(t *testing.T) {
	x := newAlone(t)
	index := x.log.Last().Index + 10
	staged := &Staged{Generation: x.generation, Message: raftmsg.Message{
		Type: raftpb.MsgSnap, From: uint64(x.b), To: uint64(x.id), Term: 6,
		Snapshot: &raftmsg.Snapshot{Metadata: raftmsg.SnapshotMetadata{Index: index, Term: 6, ConfState: x.conf.ConfState}},
	}}
	if !x.Restore(staged) {
		t.Fatal("the snapshot is refused")
	}
	acknowledges := func(out *Outbox) bool {
		return slices.ContainsFunc(out.Replies, func(r Reply) bool {
			return slices.ContainsFunc(r.messages, func(m *raftpb.Message) bool { return m.GetType() == raftpb.MsgAppResp && m.GetIndex() == index })
		})
	}
	var before, after Outbox
	x.Ready(&before)
	if len(before.Installs) != 1 || acknowledges(&before) {
		t.Fatalf("safety violation: it wants %d installs, and already responds with %v", len(before.Installs), before.Replies)
	}
	x.Installed(x.conf, &after)
	if !acknowledges(&after) {
		t.Errorf("after the install it responds with %v", after.Replies)
	}
}
