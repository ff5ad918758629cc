package shard

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/shard/command"
)

// The placement driver's instructions to change the membership may be late, duplicated or sent
// by a deposed driver. A change therefore carries a fence and the configuration it was planned
// on. All replicas validate both at apply time, and a rejected change has no effect (R23).

// Fence orders instructions by the placement driver's term, then by number.
type Fence = command.Fence

// Change is an atomic membership change.
type Change struct {
	Plan
	Changes []raftpb.ConfChangeSingle
}

// Plan holds the preconditions of a change. It is encoded in the change's context.
type Plan struct {
	// ConfIndex is the index of the configuration it was planned on.
	ConfIndex uint64
	Fence     Fence
}

const planFormat = 1 // u8 format, uvarint index, term and number of the fence

func (p Plan) encode() []byte {
	b := []byte{planFormat}
	for _, v := range []uint64{p.ConfIndex, p.Fence.Term, p.Fence.Number} {
		b = binary.AppendUvarint(b, v)
	}
	return b
}

func parsePlan(b []byte) (Plan, error) {
	if len(b) == 0 || b[0] == 0 {
		return Plan{}, errors.New("the plan of a change has no format")
	}
	if b[0] > planFormat {
		return Plan{}, fmt.Errorf("the plan of a change: format %d: %w", b[0], errNewerFormat)
	}
	var p Plan
	rest := b[1:]
	for _, field := range []*uint64{&p.ConfIndex, &p.Fence.Term, &p.Fence.Number} {
		v, n := binary.Uvarint(rest)
		if n <= 0 {
			return Plan{}, errors.New("the plan of a change ends early")
		}
		*field, rest = v, rest[n:]
	}
	return p, nil
}

// Change proposes a change if this replica leads and the change is still valid. The error is
// for diagnosis only: the placement driver learns the result from the applied configuration
// (P-7).
func (r *Replica) Change(c Change) error {
	change := raftpb.ConfChangeV2{Transition: r.transition(c.Changes), Changes: c.Changes, Context: c.Plan.encode()}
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
	data, err := change.Marshal()
	if err != nil {
		return err
	}
	// Dry run: an impossible change is a fault on every replica once it commits.
	if _, err = r.conf.after(&raftpb.Entry{Type: raftpb.EntryConfChangeV2, Data: data, Index: r.applied + 1}); err != nil {
		return err
	}
	if r.changeHold > 0 || r.changing() {
		return errors.New("another change is in progress")
	}
	r.propose(change)
	return nil
}

// demoted reports whether the changes make this replica a learner. It would then have a longer
// log than every replica that can lead.
func (r *Replica) demoted(changes []raftpb.ConfChangeSingle) bool {
	return slices.ContainsFunc(changes, func(c raftpb.ConfChangeSingle) bool {
		return c.Type == raftpb.ConfChangeAddLearnerNode && c.NodeID == uint64(r.id)
	})
}

// transition selects joint consensus whenever a voter leaves, even if none is added: see
// removal.go.
func (r *Replica) transition(changes []raftpb.ConfChangeSingle) raftpb.ConfChangeTransition {
	for i := range changes {
		if changes[i].Type != raftpb.ConfChangeAddNode && r.conf.Votes(ident.PeerID(changes[i].NodeID)) {
			return raftpb.ConfChangeTransitionJointImplicit
		}
	}
	return raftpb.ConfChangeTransitionAuto
}

// RaiseFence proposes a higher fence if this replica leads.
func (r *Replica) RaiseFence(f Fence) {
	if r.leaderTerm == 0 || r.fenceHold > 0 || !r.conf.Fence.Less(f) {
		return
	}
	r.fenceHold = r.changeHoldTicks
	r.Propose(&Proposal{Command: command.Command{Kind: command.RaiseFence, Fence: f}, Done: func(*Proposal) {}})
}

// changing reports whether the log holds a change that is not applied.
func (r *Replica) changing() bool { return r.confInLog > r.applied }

// noteChanges tracks appended configuration changes. One that a later leader overwrites stays
// pending until its index is applied.
func (r *Replica) noteChanges(entries []raftpb.Entry) {
	for i := range entries {
		if entries[i].Type != raftpb.EntryNormal {
			r.confInLog = max(r.confInLog, entries[i].Index)
		}
	}
}

// rejectedChange says why a change has no effect. It is the same on all replicas.
type rejectedChange struct{ why string }

func (o *rejectedChange) Error() string { return o.why }

func reject(format string, args ...any) error { return &rejectedChange{fmt.Sprintf(format, args...)} }

// validate returns the plan of a change (zero if the group itself proposed it), or why the
// change is rejected.
func (c *Configuration) validate(change *raftpb.ConfChangeV2) (Plan, error) {
	if err := c.validateIDs(change.Changes); err != nil {
		return Plan{}, err
	}
	if change.Context == nil {
		return Plan{}, nil
	}
	p, err := parsePlan(change.Context)
	switch {
	case errors.Is(err, errNewerFormat):
		return p, err
	case err != nil:
		return p, reject("%v", err)
	case p.Fence.Less(c.Fence):
		return p, reject("stale fence: the shard has %v, the change has %v", c.Fence, p.Fence)
	case p.ConfIndex != c.Index:
		return p, reject("it was planned on configuration %d, and %d is applied", p.ConfIndex, c.Index)
	}
	return p, nil
}

// validateIDs rejects adding a replica ID that has left (R7a), or a second ID of one store:
// only one of them can be alive (R2).
func (c *Configuration) validateIDs(changes []raftpb.ConfChangeSingle) error {
	members, stay := c.Members(), c.Members()
	for i := range changes {
		stay = slices.DeleteFunc(stay, func(p ident.PeerID) bool { return uint64(p) == changes[i].NodeID })
	}
	for i := range changes {
		id := ident.PeerID(changes[i].NodeID)
		if changes[i].Type == raftpb.ConfChangeRemoveNode {
			continue
		}
		if c.Left(id) {
			return reject("replica %v has left the group and cannot rejoin", id)
		}
		if slices.ContainsFunc(members, func(p ident.PeerID) bool { return p.Store() == id.Store() && p > id }) {
			return reject("%v is older than the current replica ID of its store", id)
		}
		if at := slices.IndexFunc(stay, func(p ident.PeerID) bool { return p.Store() == id.Store() }); at >= 0 {
			return reject("%v conflicts with replica %v of the same store", id, stay[at])
		}
		stay = append(stay, id)
	}
	return nil
}

// Left reports whether the ID, or a newer one of its store, has left the group. Such an ID
// never returns (R7a).
func (c *Configuration) Left(id ident.PeerID) bool {
	for _, gone := range c.Departed {
		if gone.Store() == id.Store() {
			return id <= gone
		}
	}
	return false
}

// depart adds the former members that have left to Departed. It copies the slice, which other
// configurations share.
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
