package shard

import (
	"testing"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/miruvor/miruvor/internal/fitness"
	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/fsm"
	"github.com/miruvor/miruvor/shard/raftmsg"
)

// hinted is whom a refused read is sent to, and the term that vouches for it.
func (x *alone) hinted() (store ident.StoreID, term uint64) {
	x.t.Helper()
	q := &Read{Done: func(*Read) {}}
	if x.Read(q); q.Failure.GetReason() != kvpb.Reason_REASON_NOT_LEADER {
		x.t.Fatalf("a read ends with %v", q.Failure)
	}
	return ident.StoreID(q.Failure.Leader.GetStore()), q.Failure.Leader.GetTerm()
}

// A follower that has just voted knows the new term, but not its leader.
func TestLeaderHintNeverPairsOldLeaderWithNewTerm(t *testing.T) {
	x := newAlone(t)
	x.hear(raftmsg.Message{Type: raftpb.MsgHeartbeat, From: uint64(x.c), Term: 6, Commit: 10})
	if store, term := x.hinted(); store != 3 || term != 6 {
		t.Errorf("store %v is named for term %d", store, term)
	}
	x.Step(1, raftmsg.Message{
		Type: raftpb.MsgVote, From: uint64(x.b), To: uint64(x.a), Term: 7, LogTerm: 9, Index: 20, Context: []byte(takingOver),
	})
	if store, term := x.hinted(); store != 0 {
		t.Errorf("store %v is named for term %d, before the next turn", store, term)
	}
	x.turn()
	if store, term := x.hinted(); store != 0 {
		t.Errorf("store %v is named for term %d", store, term)
	}
}

// A transferring leader hints at the transferee, also after stepping down, but with term 0:
// another replica may win.
func TestATransfereeHintHasNoTerm(t *testing.T) {
	x := newAlone(t)
	x.lead()
	x.hear(raftmsg.Message{Type: raftpb.MsgAppResp, From: uint64(x.b), Term: 6, Index: 11})
	refused := func(when string) {
		t.Helper()
		p := &fsm.Proposal{Done: func(*fsm.Proposal) {}}
		if x.Propose(p); p.Failure.GetLeader().GetStore() != 3 || p.Failure.Leader.Term != 0 {
			t.Errorf("a write %s is refused with %v", when, p.Failure)
		}
	}
	x.Propose(&fsm.Proposal{Done: func(*fsm.Proposal) {}})
	x.Fitness().Set(fitness.Stopping)
	refused("while another is open")
	x.turn()
	x.hear(raftmsg.Message{Type: raftpb.MsgAppResp, From: uint64(x.c), Term: 6, Index: 13})
	refused("during the transfer")
	x.hear(raftmsg.Message{Type: raftpb.MsgVote, From: uint64(x.c), Term: 7, LogTerm: 6, Index: 13, Context: []byte(takingOver)})
	refused("behind it")
	x.hear(raftmsg.Message{Type: raftpb.MsgHeartbeat, From: uint64(x.b), Term: 8})
	if store, term := x.hinted(); store != 2 || term != 8 {
		t.Errorf("store %v is named for term %d", store, term)
	}
}

// Writes are refused during a transfer, so a lagging follower is not a valid target.
func TestNoTransferToALaggingFollower(t *testing.T) {
	x := newAlone(t)
	x.lead()
	for index := uint64(13); index < 13+2*maxLag; index++ {
		x.Propose(&fsm.Proposal{Done: func(*fsm.Proposal) {}})
		x.turn()
		x.hear(raftmsg.Message{Type: raftpb.MsgAppResp, From: uint64(x.c), Term: 6, Index: index})
	}
	if err := x.Transfer(x.b, x.conf.Index); err == nil {
		t.Error("it is offered to who has none of it")
	}
	written := &fsm.Proposal{Done: func(*fsm.Proposal) {}}
	if x.Propose(written); written.Failure != nil {
		t.Errorf("a write is refused with %v", written.Failure)
	}
	if err := x.Transfer(x.c, x.conf.Index); err != nil {
		t.Errorf("it is not offered to who has all but a little: %v", err)
	}
}

// An up-to-date but unreachable follower would never receive the transfer request.
func TestNoTransferToAnUnresponsiveFollower(t *testing.T) {
	x := newAlone(t)
	x.lead()
	for range 2 * x.changeHoldTicks {
		x.ticks(1)
		x.hear(raftmsg.Message{Type: raftpb.MsgAppResp, From: uint64(x.b), Term: 6, Index: 12})
	}
	if err := x.Transfer(x.c, x.conf.Index); err == nil {
		t.Error("it is offered to who does not answer")
	}
	written := &fsm.Proposal{Done: func(*fsm.Proposal) {}}
	if x.Propose(written); written.Failure != nil {
		t.Errorf("a write is refused with %v", written.Failure)
	}
	if err := x.Transfer(x.b, x.conf.Index); err != nil {
		t.Errorf("it is not offered to who answers: %v", err)
	}
}
