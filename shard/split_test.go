package shard

import (
	"slices"
	"testing"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/fsm"
	"github.com/miruvor/miruvor/shard/raftmsg"
)

func TestProposingTheEndGivesUpTheLeaseForTheTerm(t *testing.T) {
	for kind, keeps := range map[command.Kind]bool{command.Mark: true, command.EndShard: false} {
		x := newAlone(t)
		x.lead()
		_, round := x.read()
		x.confirm(round)
		leased, _ := x.read()
		if err := x.ProposeSplit(kind, fsm.Plan{}, []byte("split")); err != nil {
			t.Fatal(err)
		}
		if leased.Lease.Holds(x.now) != keeps {
			t.Errorf("kind %d: the lease holds: %v", kind, !keeps)
		}
		_, round = x.read()
		x.confirm(round)
		if later, _ := x.read(); (later.Lease != nil) != keeps {
			t.Errorf("kind %d: a later read has a lease: %v", kind, !keeps)
		}
	}
}

func TestTheCommitOfTheEndIsSentAtOnce(t *testing.T) {
	x := newAlone(t)
	x.lead()
	if x.ProposeSplit(command.EndShard, fsm.Plan{ConfIndex: 3}, []byte("split")) == nil {
		t.Error("it proposes an end that was planned on another configuration")
	}
	if err := x.ProposeSplit(command.EndShard, fsm.Plan{}, []byte("split")); err != nil {
		t.Fatal(err)
	}
	x.turn()
	sent := x.hear(raftmsg.Message{Type: raftpb.MsgAppResp, From: uint64(x.c), Term: 6, Index: 13})
	if !slices.ContainsFunc(sent, func(m raftmsg.Message) bool { return m.To == uint64(x.c) && m.Commit == 13 }) {
		t.Errorf("it sends %v", sent)
	}
}

func TestAChildCampaignsAtItsTurnDespiteLeases(t *testing.T) {
	x := newAlone(t)
	x.ElectEarly()
	ticks := 0
	for ; !x.preCandidate(); ticks++ {
		x.ticks(1)
	}
	if want := staggerTicks * x.rank(x.a); ticks != want {
		t.Errorf("it campaigns after %d ticks, want %d", ticks, want)
	}
}
