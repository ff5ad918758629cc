package shard

import (
	"go.etcd.io/raft/v3/raftpb"

	"github.com/miruvor/miruvor/shard/raftmsg"
)

// The type "votes" enforces two rules for elections:
//   - A replica syncs its vote to disk before sending it (R4).
//   - A replica does not vote while its leader may still hold a read lease (R17).
type votes struct {
	recorded raftmsg.HardState
	pending  raftmsg.HardState // the vote that is being synced to disk
	// While this replica's vote in an election is being synced to disk, its Raft responses must wait. They are queued
	// in "behind", oldest first.
	behind []*raftpb.Message
	// held is the number of ticks for which a restarted replica still refuses to vote. It may have answered a
	// heartbeat just before its restart. The leader's read lease then relies on this replica not voting for a while
	// (P-13).
	held int
	// After each append or heartbeat from its leader, a replica refuses to vote for one election timeout. A
	// leadership transfer is exempt. The field "silence" is that timeout in ticks, and "promised" is the number of
	// ticks left.
	promised, silence int
	// "leased" counts down the ticks until the leader's announced read lease has certainly expired. Until then the
	// replica refuses to vote, even if it suspects that the leader has crashed (R81).
	leased int
}

// cast reports whether the hard state holds a new vote, which must be synced to disk before it is sent.
func (v *votes) cast(hard raftmsg.HardState) (raftmsg.HardState, bool) {
	newest := v.recorded
	if v.waiting() {
		newest = v.pending
	}
	if hard.Vote == 0 || (hard.Vote == newest.Vote && hard.Term == newest.Term) {
		return raftmsg.HardState{}, false
	}
	v.pending = hard
	return hard, true
}

// The method "waiting" reports whether a vote is being synced to disk. The response that grants the vote must wait
// for this sync. All later Raft responses wait too, because they must stay in order.
func (v *votes) waiting() bool { return v.pending.Term != 0 }

// release is called when a vote has been synced to disk. It returns the messages that waited for the sync.
func (v *votes) release(recorded raftmsg.HardState) []*raftpb.Message {
	if recorded.Term != v.pending.Term || recorded.Vote != v.pending.Vote {
		return nil // a later vote is being synced, and its sync will release the messages
	}
	free := v.behind
	v.recorded = recorded
	v.pending = raftmsg.HardState{}
	v.behind = nil
	return free
}

func (v *votes) tick() {
	v.held = max(v.held-1, 0)
	v.promised = max(v.promised-1, 0)
	v.leased = max(v.leased-1, 0)
}

// withheld reports whether the replica currently refuses to vote. It refuses so that no new leader is elected while
// the old leader's read lease may be valid.
func (v *votes) withheld() bool { return v.held > 0 || v.promised > 0 }

// The method "heard" handles an append or heartbeat from the current leader. The replica stops suspecting that the
// leader has crashed. To protect the leader's read lease, it will refuse to vote for one election timeout from now.
//
// etcd-raft also refuses votes after hearing from a leader, but not reliably. Any message of a later term ends its
// refusal, even a late response to an old vote request.
func (r *Replica) heard(m *raftmsg.Message) {
	if m.Type != raftpb.MsgHeartbeat && m.Type != raftpb.MsgApp {
		return
	}
	if basic := r.node.BasicStatus(); basic.Term == m.Term && basic.Lead == m.From {
		r.votes.promised = r.votes.silence
		r.suspicion = suspicion{}
		if m.Vote&hintLease != 0 {
			r.votes.leased = r.votes.silence
		}
	}
}

// etcd-raft puts the string takingOver into Message.Context of a vote request, if the election is part of a
// leadership transfer.
const takingOver = "CampaignTransfer"

func (r *Replica) refusesVote(m *raftmsg.Message) bool {
	v := &r.votes
	if m.Type != raftpb.MsgVote && m.Type != raftpb.MsgPreVote {
		return false
	}
	// Refuse to vote if the leader was heard from recently. There are two exceptions. A leadership transfer may
	// proceed. And a request with an outdated term goes on to Raft, whose rejection tells the sender the current
	// term.
	broken := v.promised > 0 && string(m.Context) != takingOver && m.Term >= r.node.BasicStatus().Term
	return v.held > 0 || broken
}
