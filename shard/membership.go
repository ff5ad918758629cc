package shard

import (
	"fmt"
	"slices"

	"go.etcd.io/raft/v3/confchange"
	"go.etcd.io/raft/v3/raftpb"
	"go.etcd.io/raft/v3/tracker"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/invariant"
)

// A replica's membership changes in two places. The machine computes the next
// configuration when it applies the change and writes it in the same batch;
// the replica then makes etcd-raft do the same, and asserts that both agree
// (R37).

// Configuration is the group's membership, the index of the entry that set it, and the state
// needed to reject stale changes.
type Configuration struct {
	Index uint64
	raftpb.ConfState
	// Fence is the highest applied fence. Changes with a lower one are rejected.
	Fence Fence
	// Departed holds the highest removed ID of each store, ascending.
	Departed []ident.PeerID
}

// Joint reports whether two majorities are needed.
func (c *Configuration) Joint() bool { return len(c.VotersOutgoing) > 0 }

// Votes reports whether id is a voter, ignoring the outgoing half.
func (c *Configuration) Votes(id ident.PeerID) bool { return slices.Contains(c.Voters, uint64(id)) }

// Has reports whether id is a voter or learner and the configuration is not joint.
func (c *Configuration) Has(id ident.PeerID) bool {
	return !c.Joint() && (c.Votes(id) || slices.Contains(c.Learners, uint64(id)))
}

// Members returns the distinct replica IDs in any role, ascending.
func (c *Configuration) Members() []ident.PeerID {
	var members []ident.PeerID
	for _, ids := range [][]uint64{c.Voters, c.VotersOutgoing, c.Learners, c.LearnersNext} {
		for _, id := range ids {
			members = append(members, ident.PeerID(id))
		}
	}
	slices.Sort(members)
	return slices.Compact(members)
}

// after computes the result of a change entry. A *rejectedChange error means no effect; any
// other error is a fault.
func (c *Configuration) after(e *raftpb.Entry) (reconfigured, error) {
	var change raftpb.ConfChangeV2
	if e.Type != raftpb.EntryConfChangeV2 {
		return reconfigured{}, fmt.Errorf("an entry of type %v, which this version does not know", e.Type)
	}
	if err := change.Unmarshal(e.Data); err != nil {
		return reconfigured{}, fmt.Errorf("read the change of the configuration: %w", err)
	}
	plan, err := c.validate(&change)
	if err != nil {
		return reconfigured{}, err
	}
	state, err := c.changed(&change, e.Index)
	if err != nil {
		return reconfigured{}, fmt.Errorf("change the configuration %v by %v: %w", c.ConfState, change, err)
	}
	next := Configuration{Index: e.Index, ConfState: state, Fence: c.Fence, Departed: c.Departed}
	if next.Fence.Less(plan.Fence) {
		next.Fence = plan.Fence
	}
	next.depart(c.Members())
	return reconfigured{&change, next}, nil
}

// changed computes the next ConfState with etcd-raft's own code.
func (c *Configuration) changed(change *raftpb.ConfChangeV2, index uint64) (raftpb.ConfState, error) {
	trk := tracker.MakeProgressTracker(1, 0)
	changer := confchange.Changer{Tracker: trk, LastIndex: index}
	config, progress, err := confchange.Restore(changer, c.ConfState)
	if err != nil {
		return raftpb.ConfState{}, fmt.Errorf("restore it: %w", err)
	}
	changer.Tracker.Config, changer.Tracker.Progress = config, progress
	if change.LeaveJoint() {
		config, progress, err = changer.LeaveJoint()
	} else if autoLeave, joint := change.EnterJoint(); joint {
		config, progress, err = changer.EnterJoint(autoLeave, change.Changes...)
	} else {
		config, progress, err = changer.Simple(change.Changes...)
	}
	if err != nil {
		return raftpb.ConfState{}, err
	}
	trk.Config, trk.Progress = config, progress
	return trk.ConfState(), nil
}

// reconfigured is a change that the machine has applied.
type reconfigured struct {
	change *raftpb.ConfChangeV2 // nil: only the fence rose
	conf   Configuration
}

// reconfigure passes applied changes to etcd-raft. It omits rejected changes, as raft
// requires, and those applied during a snapshot install, because raft already has the
// snapshot's configuration.
func (r *Replica) reconfigure(changes []reconfigured) {
	for i := range changes {
		c := &changes[i]
		if c.change != nil && !r.receiving.switching() {
			state := r.node.ApplyConfChange(*c.change)
			err := state.Equivalent(c.conf.ConfState)
			invariant.True(err == nil, "shard %v: raft and the machine disagree on the configuration at %d: %v", r.shard, c.conf.Index, err)
		}
		r.conf = c.conf
	}
}

// Joined reports whether the replica is a member of a non-joint configuration. Until then its
// store keeps sending join requests.
func (r *Replica) Joined() bool { return r.conf.Has(r.id) }

// Configuration is the applied one.
func (r *Replica) Configuration() Configuration { return r.conf }

// Join proposes to replace a store's former replica ID, which is dead by construction, with a
// new one. Followers ignore it: the newcomer asks all members and retries.
//
// One joint change adds the new ID and removes the dead one. The surviving majority commits it
// before the newcomer has any entry; a lagging voter is never worse than a dead one (R7).
func (r *Replica) Join(newcomer ident.PeerID) {
	if r.leaderTerm == 0 || r.conf.Joint() || r.changeHold > 0 || r.conf.Left(newcomer) {
		return
	}
	if changes := r.conf.replacement(newcomer); len(changes) > 0 {
		r.propose(raftpb.ConfChangeV2{Changes: changes})
	}
}

// replacement is the change that replaces the replica of newcomer's store. It is empty if the
// store has no member or the ID is not newer: a removed ID never returns (R7a).
func (c *Configuration) replacement(newcomer ident.PeerID) []raftpb.ConfChangeSingle {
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

// propose proposes a change and holds further ones for a while: etcd-raft
// silently turns a change that comes too early into an empty entry (P-7), so
// success shows only in the applied configuration.
func (r *Replica) propose(change raftpb.ConfChangeV2) {
	r.changeHold = r.changeHoldTicks
	// A dropped proposal is requested again.
	_ = r.node.ProposeConfChange(change)
}

// maybeLeaveJoint leaves a stuck joint configuration. etcd-raft proposes that only when it
// applies something, and drops it during a transfer (P-8).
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
