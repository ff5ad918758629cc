package shard

import (
	"slices"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/miruvor/miruvor/internal/process/invariant"
	"github.com/miruvor/miruvor/proto/kvpb"
)

// A replica that has applied its own removal applies no later entry and serves no request (R23), but it keeps voting
// and acknowledging. In etcd-raft a configuration takes effect when applied, so replicas that have not learned of the
// commit still need a majority of the old voters to elect a leader and to commit. The replica is discarded once all
// voters have applied the change.
//
// A removed leader may have the longest log and would then refuse every vote, so it truncates what it appended after
// the change. That is safe because a voter leaves through a joint configuration. Entries after the end of the joint
// configuration need a majority of the new voters, which exclude this replica. Any candidate with that end in its log
// has applied the beginning of the joint configuration, and so needs the same majority.
//
// A removed replica that campaigned and lost in its current term truncates its log too, although it has acknowledged
// those entries. That is equally safe, but the leader's match index is too high until the leader applies the change.

// handleRemoval stops serving clients after the replica has applied its removal.
func (r *Replica) handleRemoval(run *Apply) {
	run.AbandonRest()
	// Raft is not notified, so it does not consider the run applied.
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
	r.votes.behind = slices.DeleteFunc(r.votes.behind, func(m raftpb.Message) bool { return m.To == uint64(r.id) })
	invariant.NoError(r.startRaft(), "restart raft after removal")
}

// clampCommit caps a heartbeat's commit index at the end of a removed replica's truncated log. Raft would panic on a
// commit index beyond the end of the log.
func (r *Replica) clampCommit(m *raftpb.Message) {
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
