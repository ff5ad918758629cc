package shard

import (
	"errors"
	"fmt"
	"slices"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/fsm"
	"github.com/miruvor/miruvor/shard/raftmsg"
)

// Change is an atomic membership change. Its Plan records the shard's Raft configuration and fence at the time of
// planning. If either is out of date when the change is applied, the change has no effect (R23).
type Change struct {
	fsm.Plan
	Changes []raftmsg.ConfChangeSingle
}

// Change proposes a membership change, if this replica is the leader and the change is still valid. The error is only
// for diagnosis. To learn whether the change took effect, the placement driver looks at the shard's applied Raft
// configuration (P-7).
func (r *Replica) Change(c Change) error {
	change := raftmsg.ConfChangeV2{Transition: r.transition(c.Changes), Changes: c.Changes, Context: c.Plan.Encode()}
	switch {
	case r.leaderTerm == 0:
		return fmt.Errorf("replica %v does not lead shard %v", r.id, r.shard)
	case len(c.Changes) == 0:
		return errors.New("the change is empty")
	case r.conf.Joint():
		return errors.New("another change is in progress")
	case r.demoted(c.Changes):
		return errors.New("cannot demote the leader: transfer leadership first")
	}
	if err := r.checkSettledChange(c.Changes); err != nil {
		return err
	}
	// Do a dry run of the change before proposing it. Otherwise an impossible change could commit, and would then
	// cause a fault on every replica.
	entry := raftmsg.Entry{Type: raftpb.EntryConfChangeV2, Data: change.Marshal(), Index: r.applied + 1}
	if _, err := r.conf.After(entry.Raft()); err != nil {
		return err
	}
	if r.changeHold > 0 || r.changing() {
		return errors.New("another change is in progress")
	}
	r.propose(change)
	return nil
}

// checkSettledChange keeps the voters from moving more than one step beyond what a majority's disks know (R93). Three
// voters could otherwise shrink to one, which acknowledges alone while a recovery still trusts the other two.
func (r *Replica) checkSettledChange(changes []raftmsg.ConfChangeSingle) error {
	leaving := 0
	for _, c := range changes {
		if c.Type != raftpb.ConfChangeAddNode && r.conf.Votes(ident.PeerID(c.NodeID)) {
			leaving++
		}
	}
	switch {
	case !r.syncLag.Required() && r.boundaryInLog <= r.applied: // An unapplied boundary may turn the rule on.
	case leaving > 1:
		return errors.New("voters leave one at a time")
	case r.syncLag.Required() && r.syncLag.Synced() < r.conf.Index:
		return errors.New("a majority has not yet synced the previous change")
	}
	return nil
}

// demoted reports whether the changes make this replica a learner. A leader must not demote itself, because that
// could block the next election. As a learner it could not be elected, yet with the longest log it would refuse to
// vote for any candidate.
func (r *Replica) demoted(changes []raftmsg.ConfChangeSingle) bool {
	return slices.ContainsFunc(changes, func(c raftmsg.ConfChangeSingle) bool {
		return c.Type == raftpb.ConfChangeAddLearnerNode && c.NodeID == uint64(r.id)
	})
}

// transition chooses how Raft carries out a membership change. It selects joint consensus whenever a voter leaves,
// even if no voter is added.
//
// A removed leader discards the entries that it appended after its removal, but still votes. So it could help to
// elect a candidate that lacks a committed entry. Joint consensus prevents that, because the candidate also needs a
// majority of the new voters (see removal.go).
func (r *Replica) transition(changes []raftmsg.ConfChangeSingle) raftpb.ConfChangeTransition {
	for i := range changes {
		if changes[i].Type != raftpb.ConfChangeAddNode && r.conf.Votes(ident.PeerID(changes[i].NodeID)) {
			return raftpb.ConfChangeTransitionJointImplicit
		}
	}
	return raftpb.ConfChangeTransitionAuto
}

// RaiseFence proposes a higher fence if this replica leads.
func (r *Replica) RaiseFence(f command.Fence) {
	if r.leaderTerm == 0 || r.fenceHold > 0 || !r.conf.Fence.Less(f) {
		return
	}
	r.fenceHold = r.changeHoldTicks
	r.Propose(&fsm.Proposal{Command: command.Command{Kind: command.RaiseFence, Fence: f}, Done: func(*fsm.Proposal) {}})
}

// changing reports whether the log holds a configuration change that is not applied yet.
func (r *Replica) changing() bool { return r.confInLog > r.applied }

// noteChanges records the configuration changes and boundary entries among newly appended ones. If a later leader
// overwrites such an entry, it still counts as pending until its index is applied.
func (r *Replica) noteChanges(entries []*raftpb.Entry) {
	for i := range entries {
		if entries[i].GetType() != raftpb.EntryNormal {
			r.confInLog = max(r.confInLog, entries[i].GetIndex())
		} else if fsm.IsBoundary(entries[i]) {
			r.boundaryInLog = max(r.boundaryInLog, entries[i].GetIndex())
		}
	}
}
