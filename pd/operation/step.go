package operation

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/pd/cluster"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// Step is one step of an operation. A step does not remember that it is done, but checks the shard's current state
// each time. If its effect is undone, for example by an election, the step runs again.
type Step interface {
	fmt.Stringer
	// Done reports whether there is nothing left to do.
	Done(sh *cluster.ShardInfo) bool
	// Blocker returns the reason why the step must wait, or "" if the step can proceed.
	Blocker(survey *cluster.Survey, sh *cluster.ShardInfo) string
	// Act returns the step's next action, or nil if there is nothing to do but wait.
	Act(sh *cluster.ShardInfo) *Act
	// Timeout is how long the step may last without progress.
	Timeout(sh *cluster.ShardInfo) time.Duration
}

// Act is a step's next action: either a change of the shard's record in etcd, or an instruction to a store.
type Act struct {
	Shard ident.ShardID
	// Host, if not zero, is a store to add to the shard's record in etcd. The record must list a store before the
	// store is given a replica (R23). Either Host or Instruction is set, never both.
	Host ident.StoreID
	// To is the store that receives the instruction. Before sending it, the caller must fill in the shard's record.
	// For a membership change, the caller must also fill in a fence. [cluster.View.Instructions] completes a seal.
	To          ident.StoreID
	Instruction *pdpb.Order
}

// AddLearner is the step in which a store creates an empty replica, and that replica joins the Raft group as a
// learner and catches up.
type AddLearner struct{ Store ident.StoreID }

// Change is the step that promotes learners and removes members. A leader lets only one voter leave at a
// time (R93), so the step may take several changes. One that affects more than one replica uses a joint configuration.
type Change struct{ Promote, Remove []ident.StoreID }

// TransferLeader is the step that makes the store "To" the shard's leader. If "Away" lists stores, the aim is only to
// take the leadership from them, and the step is done once any store outside that list leads.
type TransferLeader struct {
	To   ident.StoreID
	Away []ident.StoreID
	// Receiver is set if the transfer only chooses the sender of that store's snapshot. Once the store's learner has
	// joined, the step is done whichever replica leads, so that an election does not set the operation back.
	Receiver ident.StoreID
}

// Done reports whether the replica is a voter, or a live learner that has caught up.
func (s AddLearner) Done(sh *cluster.ShardInfo) bool {
	p := sh.Peer(s.Store)
	return p != nil && (p.Votes() || (p.Learns() && p.Live && p.CaughtUp))
}

// Blocker makes the step wait while the store is not connected.
func (s AddLearner) Blocker(survey *cluster.Survey, _ *cluster.ShardInfo) string {
	if store := survey.Store(s.Store); store == nil || !store.Connected() {
		return fmt.Sprintf("store %v is not connected", s.Store)
	}
	return ""
}

// Act returns the next action for adding the learner. The first action adds the store to the shard's record in etcd.
// The store reacts by creating an empty replica. If it still has a removed one, that is sealed, and so keeps its data
// under a new ID. The last action adds the replica to the Raft group.
func (s AddLearner) Act(sh *cluster.ShardInfo) *Act {
	if sh.Peer(s.Store) != nil {
		return nil // the learner has been added, so wait for it to catch up
	}
	if !slices.Contains(sh.Hosts, s.Store) {
		return &Act{Shard: sh.ID, Host: s.Store}
	}
	for _, name := range sh.Waiting {
		if name.Store() == s.Store {
			return change(sh, &pdpb.PeerChange{Kind: pdpb.PeerChangeKind_PEER_CHANGE_KIND_ADD_LEARNER, Peer: uint64(name)})
		}
	}
	if slices.ContainsFunc(sh.Departed, func(name ident.PeerID) bool { return name.Store() == s.Store }) {
		return &Act{Shard: sh.ID, To: s.Store, Instruction: &pdpb.Order{Step: &pdpb.Order_Seal{Seal: &pdpb.Seal{}}}}
	}
	return nil // Wait for the store to create an empty replica, which it does once the shard's record lists the store.
}

// Timeout implements Step. A larger shard gets more time, because the learner must receive a snapshot.
func (s AddLearner) Timeout(sh *cluster.ShardInfo) time.Duration {
	return addTimeout + time.Duration(sh.Bytes/slowestBytes)*time.Second
}

// String implements fmt.Stringer.
func (s AddLearner) String() string { return fmt.Sprintf("add learner on store %v", s.Store) }

// Done reports whether all promotions and removals have taken effect, and the shard has left the joint configuration.
func (s Change) Done(sh *cluster.ShardInfo) bool {
	for _, id := range s.Promote {
		if p := sh.Peer(id); p == nil || !p.Votes() {
			return false
		}
	}
	for i := range sh.Peers {
		if slices.Contains(s.Remove, sh.Peers[i].Store()) {
			return false
		}
	}
	return !sh.Joint
}

// Blocker returns the reason why the change must wait, or "". It counts the live voters of the old and the new
// configuration again, because the change may have become unsafe since it was planned.
func (s Change) Blocker(_ *cluster.Survey, sh *cluster.ShardInfo) string {
	for _, id := range s.Promote {
		switch p := sh.Peer(id); {
		case p == nil:
			return fmt.Sprintf("store %v is not a member yet", id)
		case !p.Live:
			return fmt.Sprintf("the replica on store %v is not running, or cut off from the leader", id)
		case !p.Votes() && !p.CaughtUp:
			return fmt.Sprintf("the learner on store %v has not caught up", id)
		}
	}
	if slices.Contains(s.Remove, sh.Leader.Store()) {
		return fmt.Sprintf("store %v is to be removed but still leads", sh.Leader.Store())
	}
	var before, after, beforeLive, afterLive int
	for i := range sh.Peers {
		p := &sh.Peers[i]
		count(p.Votes(), p.Live, &before, &beforeLive)
		stays := p.Votes() || slices.Contains(s.Promote, p.Store())
		count(stays && !slices.Contains(s.Remove, p.Store()), p.Live, &after, &afterLive)
	}
	if 2*beforeLive <= before {
		return fmt.Sprintf("only %d of %d voters live", beforeLive, before)
	}
	if 2*afterLive <= after {
		return fmt.Sprintf("only %d of %d voters would live", afterLive, after)
	}
	return ""
}

func count(counts, lives bool, all, live *int) {
	if counts {
		*all++
		if lives {
			*live++
		}
	}
}

// Act returns the instruction for all promotions, the next removal of a voter, and all removals of learners. Voters
// that are not live leave first, so every configuration on the way has a live majority if the first and the last do.
func (s Change) Act(sh *cluster.ShardInfo) *Act {
	if sh.Joint {
		return nil // the shard leaves the joint configuration by itself
	}
	var leaves *cluster.PeerInfo
	for i := range sh.Peers {
		if p := &sh.Peers[i]; !p.Learns() && slices.Contains(s.Remove, p.Store()) && (leaves == nil || (leaves.Live && !p.Live)) {
			leaves = p
		}
	}
	var changes []*pdpb.PeerChange
	for i := range sh.Peers {
		switch p := &sh.Peers[i]; {
		case p.Learns() && slices.Contains(s.Promote, p.Store()):
			changes = append(changes, &pdpb.PeerChange{Kind: pdpb.PeerChangeKind_PEER_CHANGE_KIND_ADD_VOTER, Peer: uint64(p.ID)})
		case p == leaves, p.Learns() && slices.Contains(s.Remove, p.Store()):
			changes = append(changes, &pdpb.PeerChange{Kind: pdpb.PeerChangeKind_PEER_CHANGE_KIND_REMOVE, Peer: uint64(p.ID)})
		}
	}
	return change(sh, changes...)
}

// Timeout returns how long the membership change may take.
func (s Change) Timeout(*cluster.ShardInfo) time.Duration { return changeTimeout }

// String implements fmt.Stringer.
func (s Change) String() string {
	switch {
	case len(s.Remove) == 0:
		return "promote " + words(s.Promote)
	case len(s.Promote) == 0:
		return "remove " + words(s.Remove)
	}
	return fmt.Sprintf("replace %s by %s", words(s.Remove), words(s.Promote))
}

// Done reports whether the store s.To leads the shard. If s.Away lists stores, any leader outside that list will do.
func (s TransferLeader) Done(sh *cluster.ShardInfo) bool {
	if s.Receiver != 0 && sh.Peer(s.Receiver) != nil {
		return true
	}
	if len(s.Away) > 0 {
		return sh.Leader != 0 && !slices.Contains(s.Away, sh.Leader.Store())
	}
	return sh.Leader.Store() == s.To
}

// Blocker returns the reason why the target store cannot take over the leadership now, or "".
func (s TransferLeader) Blocker(survey *cluster.Survey, sh *cluster.ShardInfo) string {
	voters, _ := sh.Voters()
	live := sh.LiveVoters()
	link, broken := survey.BrokenLinks.Between(s.To, live...)
	switch p := sh.Peer(s.To); {
	case p == nil || !p.Votes():
		return fmt.Sprintf("store %v has no voter", s.To)
	case broken && (!p.Live || 2*survey.BrokenLinks.Reached(s.To, live) <= voters):
		return link.String()
	case !p.Live:
		return fmt.Sprintf("the replica on store %v is not running", s.To)
	case !p.CaughtUp:
		return fmt.Sprintf("the replica on store %v has not caught up", s.To)
	}
	return ""
}

// Act returns the instruction to transfer the leadership, or nil if the transfer must wait.
func (s TransferLeader) Act(sh *cluster.ShardInfo) *Act {
	if sh.Joint {
		return nil // a transfer would keep Raft from leaving the joint configuration (P-8)
	}
	to := sh.Peer(s.To)
	return instruct(sh, &pdpb.Order{Step: &pdpb.Order_Transfer{Transfer: &pdpb.Transfer{To: uint64(to.ID), ConfIndex: sh.Conf}}})
}

// Timeout returns how long the leader transfer may take.
func (s TransferLeader) Timeout(*cluster.ShardInfo) time.Duration { return transferTimeout }

// String implements fmt.Stringer.
func (s TransferLeader) String() string {
	return fmt.Sprintf("transfer the leadership to store %v", s.To)
}

// change builds an instruction that tells the shard's leader to change the Raft membership. The instruction includes
// the index of the current configuration, and has no effect if the configuration changes first.
func change(sh *cluster.ShardInfo, changes ...*pdpb.PeerChange) *Act {
	return instruct(sh, &pdpb.Order{Step: &pdpb.Order_Change{Change: &pdpb.Change{ConfIndex: sh.Conf, Changes: changes}}})
}

func instruct(sh *cluster.ShardInfo, instr *pdpb.Order) *Act {
	return &Act{Shard: sh.ID, To: sh.Leader.Store(), Instruction: instr}
}

func words(stores []ident.StoreID) string {
	var all []string
	for _, s := range stores {
		all = append(all, s.String())
	}
	return "store " + strings.Join(all, ", ")
}
