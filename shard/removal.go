package shard

import (
	"slices"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/miruvor/miruvor/internal/process/invariant"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/raftmsg"
)

// A replica that has applied its own removal applies no later entry and serves no request (R23). But it keeps voting
// and acknowledging entries. Members that have not applied the removal yet may need this replica for their quorum.
// The replica is discarded once all voters have applied the removal.
//
// A removed leader may have the longest log, and would then vote for no candidate. So it truncates its log after the
// removal entry. No committed entry is lost:
//
//   - The removal entry ends a joint configuration. So any later committed entry is on a majority of the new voters.
//   - To get the removed replica's vote, a candidate must have the removal entry. Such a candidate has applied the
//     joint configuration, and so also needs a majority of the new voters.
//   - These two majorities overlap, so the winner has every committed entry.
//
// A removed follower also truncates its log if it was a candidate in the current term. Its hard state looks like a
// leader's, because it voted for itself. It may drop entries that it has acknowledged, but the argument above still
// holds. The leader merely overestimates that follower's log for a while.

// handleRemoval stops serving clients, after the replica has applied the membership change that removes it from its
// group.
func (r *Replica) handleRemoval(run *Apply) {
	run.AbandonRest()
	// Stop here if the removal was already handled, or if the replica is shut down.
	//
	// No path through this method reports run.Entries to Raft as applied. The state machine has skipped the entries
	// that follow the removal.
	if r.removed || r.retired {
		return
	}
	r.removed = true
	r.leader = 0
	r.sending = nil
	r.catchUps.all = nil
	r.departure = departure{}
	r.Close(r.notLeader())
	if !r.log.CutOwn(r.applied) {
		return
	}
	r.logTruncated, r.replies = true, nil
	r.votes.behind = slices.DeleteFunc(r.votes.behind, func(m *raftpb.Message) bool { return m.GetTo() == uint64(r.id) })
	invariant.NoError(r.startRaft(), "restart raft after removal")
}

// clampCommit lowers a heartbeat's commit index to the end of the log, if this replica was removed from its group. A
// removed replica may have truncated its log, and Raft panics on a commit index beyond the end of the log.
func (r *Replica) clampCommit(m *raftmsg.Message) {
	if !r.removed || m.Type != raftpb.MsgHeartbeat {
		return
	}
	last, err := r.log.LastIndex()
	invariant.NoError(err, "read the end of the log")
	m.Commit = min(m.Commit, last)
}

// Retire makes the replica ignore all input and send nothing. The store calls it if it no longer needs the replica,
// or must not use the replica's ID again.
func (r *Replica) Retire(why *kvpb.ErrorDetail) {
	r.retired = true
	r.leader = 0
	r.replies = nil
	r.sending = nil
	r.catchUps.all = nil
	r.votes.behind, r.departure = nil, departure{}
	r.Close(why)
}
