package shard

import (
	"testing"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/fsm"
	"github.com/miruvor/miruvor/shard/raftmsg"
)

// Raft may pursue a transfer for longer than the replica does, and drops proposals meanwhile.
func TestAStepOfASplitThatRaftDroppedIsProposedAgain(t *testing.T) {
	x := newAlone(t)
	x.lead()
	propose := func() (appended bool) {
		before, _ := x.log.LastIndex()
		if err := x.ProposeSplit(command.Mark, fsm.Plan{}, []byte("split")); err != nil {
			t.Fatal(err)
		}
		x.turn()
		after, _ := x.log.LastIndex()
		return after > before
	}
	x.node.TransferLeader(uint64(x.b))
	if propose() {
		t.Fatal("Raft has accepted a proposal during a transfer")
	}
	for x.Leads() && x.node.BasicStatus().LeadTransferee != 0 {
		x.hear(raftmsg.Message{Type: raftpb.MsgHeartbeatResp, From: uint64(x.c), Term: x.Term()})
		x.ticks(1)
	}
	if !propose() {
		t.Error("it ignores the repeated instruction")
	}
}
