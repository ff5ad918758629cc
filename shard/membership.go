package shard

import (
	"go.etcd.io/raft/v3/raftpb"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/process/invariant"
	"github.com/miruvor/miruvor/shard/fsm"
)

// A replica's membership changes in two places. The machine computes the next
// configuration when it applies the change and writes it in the same batch;
// the replica then makes etcd-raft do the same, and asserts that both agree
// (R37).

// reconfigure passes applied membership changes to etcd-raft. It omits rejected changes, as Raft requires. It also
// omits changes that were applied during a snapshot install, because Raft already has the snapshot's configuration.
func (r *Replica) reconfigure(changes []fsm.Reconfiguration) {
	for i := range changes {
		c := &changes[i]
		if c.Change != nil && !r.receiving.switching() {
			state := r.node.ApplyConfChange(*c.Change)
			err := state.Equivalent(c.Conf.ConfState)
			invariant.True(err == nil, "shard %v: raft and the machine disagree on the configuration at %d: %v", r.shard, c.Conf.Index, err)
		}
		r.conf = c.Conf
	}
}

// Joined reports whether the replica is a member of a non-joint configuration. Until then its
// store keeps sending join requests.
func (r *Replica) Joined() bool { return r.conf.Has(r.id) }

// Configuration returns the membership that the replica has applied.
func (r *Replica) Configuration() fsm.Configuration { return r.conf }

// Join proposes to replace a store's former replica ID with the given new ID. The store never uses the former ID
// again. On a follower Join does nothing: the joining store asks all members and retries.
//
// One joint change adds the new ID and removes the dead ID. The surviving majority commits that change before the new
// replica has any entry. This is safe because a lagging voter is never worse than a dead voter (R7).
func (r *Replica) Join(newcomer ident.PeerID) {
	if r.leaderTerm == 0 || r.conf.Joint() || r.changeHold > 0 || r.conf.Left(newcomer) {
		return
	}
	if changes := replacement(&r.conf, newcomer); len(changes) > 0 {
		r.propose(raftpb.ConfChangeV2{Changes: changes})
	}
}

// replacement returns the change that adds the given replica ID and removes the member on the same store. The change
// is empty if that store has no member. It is also empty unless the given ID is higher than that member's ID, because
// a removed ID must never return (R7a).
func replacement(c *fsm.Configuration, newcomer ident.PeerID) []raftpb.ConfChangeSingle {
	var changes []raftpb.ConfChangeSingle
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
		changes = append(changes, raftpb.ConfChangeSingle{Type: raftpb.ConfChangeRemoveNode, NodeID: uint64(member)})
	}
	if len(changes) == 0 {
		return nil
	}
	return append([]raftpb.ConfChangeSingle{{Type: kind, NodeID: uint64(newcomer)}}, changes...)
}

// propose proposes a membership change, and blocks further changes for a while. etcd-raft silently turns a change
// that comes too early into an empty entry (P-7), so only the applied configuration shows whether a change has
// succeeded.
func (r *Replica) propose(change raftpb.ConfChangeV2) {
	if r.Ended() {
		return // the shard has ended in a split, so the change would have no effect (S12)
	}
	r.changeHold = r.changeHoldTicks
	// The error is ignored, because the change is requested again if Raft drops the proposal.
	_ = r.node.ProposeConfChange(change)
}

// maybeLeaveJoint proposes to leave a joint configuration in which the group is stuck. etcd-raft makes that proposal
// itself only when an entry is applied, and drops the proposal during a leadership transfer (P-8).
func (r *Replica) maybeLeaveJoint() {
	r.fenceHold = max(0, r.fenceHold-1)
	if r.changeHold > 0 {
		r.changeHold--
		return
	}
	if r.leaderTerm != 0 && r.conf.Joint() {
		r.propose(raftpb.ConfChangeV2{})
	}
}
