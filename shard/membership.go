package shard

import (
	"go.etcd.io/raft/v3/raftpb"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/process/invariant"
	"github.com/miruvor/miruvor/shard/fsm"
	"github.com/miruvor/miruvor/shard/raftmsg"
)

// A membership change is applied in two places. First fsm.Machine computes the new configuration, and writes it to
// the engine along with the applied entry. Then the Replica passes the change to etcd-raft, and asserts that
// etcd-raft computes the same configuration (R37).

// reconfigure passes applied membership changes on to etcd-raft. It skips any change that the state machine has
// rejected. During a snapshot install it passes on nothing, because etcd-raft already uses the snapshot's newer
// membership.
func (r *Replica) reconfigure(changes []fsm.Reconfiguration) {
	for i := range changes {
		c := &changes[i]
		if c.Change != nil && !r.receiving.switching() {
			state := r.node.ApplyConfChange(c.Change.Raft())
			err := state.Equivalent(c.Conf.Raft())
			invariant.True(err == nil, "shard %v: raft and the machine disagree on the configuration at %d: %v", r.shard, c.Conf.Index, err)
		}
		r.conf = c.Conf
	}
	r.noteVoters()
}

// Joined reports whether the replica is a member of its group, and the configuration is not joint. Until that is so,
// its store keeps asking to join.
func (r *Replica) Joined() bool { return r.conf.Has(r.id) }

// Configuration returns the membership that the replica has applied.
func (r *Replica) Configuration() fsm.Configuration { return r.conf }

// Join admits a replica that has come back under a new ID, for example after losing its log. The leader proposes one
// joint change, which swaps the store's old ID for the new one. On a follower, Join does nothing.
//
// If the old ID was a voter, the new ID becomes a voter at once, even with an empty log. This does not weaken the
// group, because the old ID would never have answered again (R7).
func (r *Replica) Join(newcomer ident.PeerID) {
	if r.leaderTerm == 0 || r.conf.Joint() || r.changeHold > 0 || r.conf.Left(newcomer) {
		return
	}
	if changes := replacement(&r.conf, newcomer); len(changes) > 0 {
		r.propose(raftmsg.ConfChangeV2{Changes: changes})
	}
}

// replacement returns the membership change that swaps a store's current member for "newcomer", a replica ID on the
// same store. It returns nil if the store has no member, or if "newcomer" is not the higher ID. A lower ID is an
// older one, which must never return to the group (R7a).
func replacement(c *fsm.Configuration, newcomer ident.PeerID) []raftmsg.ConfChangeSingle {
	var changes []raftmsg.ConfChangeSingle
	kind := raftpb.ConfChangeAddLearnerNode
	for _, member := range c.Members() {
		if member.Store() != newcomer.Store() {
			continue
		}
		if member >= newcomer {
			return nil
		}
		if c.Votes(member) {
			kind = raftpb.ConfChangeAddNode
		}
		changes = append(changes, raftmsg.ConfChangeSingle{Type: raftpb.ConfChangeRemoveNode, NodeID: uint64(member)})
	}
	if len(changes) == 0 {
		return nil
	}
	return append([]raftmsg.ConfChangeSingle{{Type: kind, NodeID: uint64(newcomer)}}, changes...)
}

// propose proposes a membership change, and then blocks further changes for an election timeout.
//
// The proposal can fail silently: etcd-raft replaces it with an empty entry if the previous change is not applied yet
// (P-7). To learn the result, callers must watch the applied configuration.
func (r *Replica) propose(change raftmsg.ConfChangeV2) {
	if r.Ended() {
		return // a split has replaced the shard by its children, so the change would have no effect (S12)
	}
	r.changeHold = r.changeHoldTicks
	// The error is ignored, because the change is requested again if Raft drops the proposal.
	_ = r.node.ProposeConfChange(change.Raft())
}

// maybeLeaveJoint proposes to leave a joint configuration, so that an idle group does not stay in it forever.
// etcd-raft normally proposes that itself. But it drops the proposal during a leadership transfer, and tries again
// only when another entry is applied (P-8).
func (r *Replica) maybeLeaveJoint() {
	r.fenceHold = max(0, r.fenceHold-1)
	if r.changeHold > 0 {
		r.changeHold--
		return
	}
	if r.leaderTerm != 0 && r.conf.Joint() {
		r.propose(raftmsg.ConfChangeV2{})
	}
}
