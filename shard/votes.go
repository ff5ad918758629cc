package shard

import "go.etcd.io/raft/v3/raftpb"

// votes enforces two rules: a vote is sent only after it is synced to disk (R4), and none is
// granted while a leader's lease may rely on this replica (R17).
type votes struct {
	recorded raftpb.HardState
	pending  raftpb.HardState // the vote that is being synced to disk
	// behind holds the messages that wait until the vote is synced, in order.
	behind []raftpb.Message
	// held is the number of ticks for which a restarted replica still refuses all votes, because the previous process
	// may have confirmed a lease (P-13).
	held int
	// promised counts the remaining ticks in which only the target of a transfer gets a vote. Each append or
	// heartbeat from the leader resets the count to the field silence, which is the election timeout.
	promised, silence int
	// leased is how many of the ticks in the field promised protect a lease that the leader has announced (R81).
	leased int
}

// cast reports whether the hard state holds a new vote, which must be synced to disk before it is sent.
func (v *votes) cast(hard raftpb.HardState) (raftpb.HardState, bool) {
	newest := v.recorded
	if v.waiting() {
		newest = v.pending
	}
	if hard.Vote == 0 || hard.Vote == newest.Vote && hard.Term == newest.Term {
		return raftpb.HardState{}, false
	}
	v.pending = hard
	return hard, true
}

// waiting reports whether a vote is being synced. Raft needs the responses to its log writes in order, so all later
// responses wait for that sync too.
func (v *votes) waiting() bool { return v.pending.Term != 0 }

// release is called when a vote has been synced to disk. It returns the messages that waited for the sync.
func (v *votes) release(recorded raftpb.HardState) []raftpb.Message {
	if recorded.Term != v.pending.Term || recorded.Vote != v.pending.Vote {
		return nil // a later vote is being synced, and its sync will release the messages
	}
	free := v.behind
	v.recorded = recorded
	v.pending = raftpb.HardState{}
	v.behind = nil
	return free
}

func (v *votes) tick() {
	v.held = max(v.held-1, 0)
	v.promised = max(v.promised-1, 0)
	v.leased = max(v.leased-1, 0)
}

// withheld reports whether the replica refuses to vote, because a leader's lease may still rely on that refusal.
func (v *votes) withheld() bool { return v.held > 0 || v.promised > 0 }

// heard handles a message from the current leader. The replica renews its promise not to vote, and stops suspecting
// that the leader has crashed.
//
// The promise is needed because Raft refuses votes only while it knows a leader. Any message of a later term, even a
// late response to an old vote request, makes Raft forget the leader. Raft would then vote at once.
func (r *Replica) heard(m *raftpb.Message) {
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

// takingOver is raft's context for the vote requests of a leadership transfer.
const takingOver = "CampaignTransfer"

func (r *Replica) refusesVote(m *raftpb.Message) bool {
	v := &r.votes
	if m.Type != raftpb.MsgVote && m.Type != raftpb.MsgPreVote {
		return false
	}
	// A vote request of an earlier term may go on to Raft, which only rejects it and reports the current term.
	broken := v.promised > 0 && string(m.Context) != takingOver && m.Term >= r.node.BasicStatus().Term
	return v.held > 0 || broken
}
