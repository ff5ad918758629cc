package shard

import (
	"slices"
	"testing"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/miruvor/miruvor/internal/ident"
)

// answeredTick passes a tick, and lets the followers respond to its heartbeats.
func (x *alone) answeredTick() {
	for _, from := range receivers(x.tick(), raftpb.MsgHeartbeat) {
		x.hear(raftpb.Message{Type: raftpb.MsgHeartbeatResp, From: uint64(from), Term: 6})
	}
}

// Raft forgets which followers are active once per election timeout, and a transfer shifts that moment.
// A store that stops does not wait for a leader without a transferee.
func TestOmittedHeartbeatsLeaveATransferee(t *testing.T) {
	x := newReplicating(t)
	if err := x.Transfer(x.b, x.conf.Index); err != nil {
		t.Fatal(err)
	}
	for range x.config.ElectionTicks { // the target never campaigns
		x.answeredTick()
	}
	for tick := range 2 * x.config.ElectionTicks {
		x.put()
		x.acknowledge(x.b, x.c)
		x.answeredTick()
		if x.chooseTransferee(anyPeer) == 0 {
			t.Fatalf("after tick %d no follower counts as active", tick)
		}
	}
}

// A transfer often follows a promotion. A target that has not applied it ignores the request, and
// writes are then refused for an election timeout.
func TestFollowersLearnAtOnceThatAChangeIsCommitted(t *testing.T) {
	x := newReplicating(t)
	newcomer := raftpb.ConfChangeSingle{Type: raftpb.ConfChangeAddLearnerNode, NodeID: uint64(ident.NewPeerID(4, 1, 1))}
	x.propose(raftpb.ConfChangeV2{Changes: []raftpb.ConfChangeSingle{newcomer}})
	x.turn()
	sent := x.acknowledge(x.b, x.c)
	for _, follower := range []ident.PeerID{x.b, x.c} {
		if !slices.ContainsFunc(sent, func(m raftpb.Message) bool { return m.To == uint64(follower) && m.Commit == 13 }) {
			t.Errorf("%v does not get the commit index with %v", follower, sent)
		}
	}
}
