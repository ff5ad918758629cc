package shard

import (
	"slices"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/miruvor/miruvor/internal/process/invariant"
	"github.com/miruvor/miruvor/proto/kvpb"
)

// A replica that has applied its own removal applies no later entry and serves no request (R23). But it keeps voting
// and acknowledging, because others may still need it: in etcd-raft, a replica uses the old configuration until it
// has applied the change itself. The removed replica is discarded once all voters have applied the change.
//
// A removed leader may have the longest log, and would then refuse every candidate its vote. So it truncates the
// entries that it appended after its removal. That cannot lose a committed entry:
//
//   - The removal takes effect with the entry that ends a joint configuration. Any later entry that is committed is
//     on a majority of the new voters.
//   - To get this replica's vote, a candidate must have the entry of the removal. Such a candidate has applied the
//     joint configuration, and so also needs the votes of a majority of the new voters.
//   - These two majorities overlap, so the winner has every committed entry.
//
// The code recognizes a leader by its vote for itself in the current term. A candidate that lost the election looks
// the same. If such a replica is removed, it also truncates its log, and may drop entries that it has acknowledged.
// The argument above covers this case too. The real leader merely overestimates that replica's log until it applies
// the removal itself.

// handleRemoval stops serving clients, after the replica has applied the membership change that removes it from its
// group.
func (r *Replica) handleRemoval(run *Apply) {
	run.AbandonRest()
	// The rest of this method must run only once, and not on a replica that is shut down.
	//
	// Unlike Replica.Applied, this method never tells Raft that run.Entries were applied, because the entries after
	// the removal were skipped.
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

// clampCommit lowers a heartbeat's commit index to the end of the log, if this replica was removed from its group. A
// removed replica may have truncated its log, and Raft panics on a commit index beyond the end of the log.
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
