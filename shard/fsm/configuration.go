package fsm

import (
	"cmp"
	"fmt"
	"slices"

	"go.etcd.io/raft/v3/confchange"
	"go.etcd.io/raft/v3/raftpb"
	"go.etcd.io/raft/v3/tracker"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/raftmsg"
)

// Configuration holds the group's membership, the index of the entry that set the membership, and the state needed to
// reject stale membership changes.
type Configuration struct {
	Index uint64
	raftmsg.ConfState
	// Fence is the highest applied fence. Membership changes that carry a lower fence are rejected.
	Fence command.Fence
	// Departed holds, for each store, the highest replica ID that was removed from the group. The IDs are in
	// ascending order.
	Departed []ident.PeerID
	// End is set once a split has replaced the shard with its children. The shard's membership never changes after
	// that.
	End *End
}

// Joint reports whether the group is in Raft's joint consensus, where decisions need a majority of both the old and
// the new voters.
func (c *Configuration) Joint() bool { return len(c.VotersOutgoing) > 0 }

// Votes reports whether id is a voter. In a joint configuration, only the incoming voters count.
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

// After returns the configuration that results from a membership change entry. Every replica computes the same
// result. A stale change returns a rejectedChange error, and the Machine skips the entry. Any other error is a fault.
func (c *Configuration) After(e *raftpb.Entry) (Reconfiguration, error) {
	var change raftmsg.ConfChangeV2
	if e.GetType() != raftpb.EntryConfChangeV2 {
		return Reconfiguration{}, fmt.Errorf("an entry of type %v, which this version does not know", e.GetType())
	}
	if err := change.Unmarshal(e.Data); err != nil {
		return Reconfiguration{}, fmt.Errorf("read the change of the configuration: %w", err)
	}
	plan, err := c.validate(&change)
	if err != nil {
		return Reconfiguration{}, err
	}
	state, err := c.changed(change.Raft(), e.GetIndex())
	if err != nil {
		return Reconfiguration{}, fmt.Errorf("change the configuration %v by %v: %w", c.ConfState, change, err)
	}
	next := Configuration{Index: e.GetIndex(), ConfState: state, Fence: c.Fence, Departed: c.Departed}
	if next.Fence.Less(plan.Fence) {
		next.Fence = plan.Fence
	}
	next.depart(c.Members())
	return Reconfiguration{&change, next}, nil
}

// changed returns the Raft configuration that results from a membership change. It uses etcd-raft's own code to
// compute it.
func (c *Configuration) changed(change *raftpb.ConfChangeV2, index uint64) (raftmsg.ConfState, error) {
	trk := tracker.MakeProgressTracker(1, 0)
	changer := confchange.Changer{Tracker: trk, LastIndex: index}
	config, progress, err := confchange.Restore(changer, c.Raft())
	if err != nil {
		return raftmsg.ConfState{}, fmt.Errorf("restore it: %w", err)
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
		return raftmsg.ConfState{}, err
	}
	trk.Config, trk.Progress = config, progress
	return raftmsg.ConfStateOf(trk.ConfState()), nil
}

// Reconfiguration describes a change to the shard's Configuration that the state machine has applied.
type Reconfiguration struct {
	// Change is the membership change. It is nil if the entry has only raised the fence, or has ended the shard for a
	// split.
	Change *raftmsg.ConfChangeV2
	Conf   Configuration
}

// Left reports whether this replica ID, or a higher ID of the same store, has left the group. Such an ID never
// returns (R7a).
func (c *Configuration) Left(id ident.PeerID) bool {
	for _, gone := range c.Departed {
		if gone.Store() == id.Store() {
			return id <= gone
		}
	}
	return false
}

// depart updates c.Departed after a membership change. "former" holds the members from before the change. The list is
// cloned before it is modified, because other configurations share it.
func (c *Configuration) depart(former []ident.PeerID) {
	members := c.Members()
	for _, id := range former {
		if _, stays := slices.BinarySearch(members, id); stays || c.Left(id) {
			continue
		}
		c.Departed = slices.DeleteFunc(slices.Clone(c.Departed), func(p ident.PeerID) bool { return p.Store() == id.Store() })
		c.Departed = append(c.Departed, id)
		slices.SortFunc(c.Departed, cmp.Compare)
	}
}
