package shard

import (
	"slices"
	"testing"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/shard/fsm"
	"github.com/miruvor/miruvor/shard/raftmsg"
)

// answeredTick passes a tick, and lets the followers respond to its heartbeats.
func (x *alone) answeredTick() {
	for _, from := range receivers(x.tick(), raftpb.MsgHeartbeat) {
		x.hear(raftmsg.Message{Type: raftpb.MsgHeartbeatResp, From: uint64(from), Term: 6})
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
		if x.chooseTransferee() == 0 {
			t.Fatalf("after tick %d no follower counts as active", tick)
		}
	}
}

// A transfer often follows a promotion. A target that has not applied it ignores the request, and
// writes are then refused for an election timeout.
func TestFollowersLearnAtOnceThatAChangeIsCommitted(t *testing.T) {
	x := newReplicating(t)
	newcomer := raftmsg.ConfChangeSingle{Type: raftpb.ConfChangeAddLearnerNode, NodeID: uint64(ident.NewPeerID(4, 1, 1))}
	x.propose(raftmsg.ConfChangeV2{Changes: []raftmsg.ConfChangeSingle{newcomer}})
	x.turn()
	sent := x.acknowledge(x.b, x.c)
	for _, follower := range []ident.PeerID{x.b, x.c} {
		if !slices.ContainsFunc(sent, func(m raftmsg.Message) bool { return m.To == uint64(follower) && m.Commit == 13 }) {
			t.Errorf("%v does not get the commit index with %v", follower, sent)
		}
	}
}

// The target responds to heartbeats but never campaigns, and the instruction arrives again at every tick.
func TestARepeatedTransferLeavesTimeForWrites(t *testing.T) {
	x := newReplicating(t)
	attempts, refusing, longest, refused := 0, 0, 0, 0
	ticks := 20 * x.config.ElectionTicks
	for range ticks {
		if x.Transfer(x.b, x.conf.Index) == nil {
			attempts++
		}
		x.turn()
		before := x.log.Last().Index
		write := putProposal()
		write.Done = func(*fsm.Proposal) {}
		x.Propose(write)
		x.turn()
		x.acknowledge(x.b, x.c)
		if x.log.Last().Index == before {
			refused++
			refusing++
			longest = max(longest, refusing)
		} else {
			refusing = 0
		}
		x.answeredTick()
	}
	if attempts < 3 || longest > 2*x.config.ElectionTicks || refused > ticks/3 {
		t.Errorf("%d attempts refused writes in %d of %d ticks, and for %d in a row", attempts, refused, ticks, longest)
	}
}
