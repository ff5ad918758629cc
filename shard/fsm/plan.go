package fsm

import (
	"encoding/binary"
	"errors"
	"fmt"
	"slices"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/keys"
	"github.com/miruvor/miruvor/shard/raftmsg"
)

// The placement driver's instructions to change the membership may be late, duplicated, or sent by a driver that no
// longer leads. Each change therefore carries a fence, and the index of the Raft configuration that the driver saw.
// All replicas check both when they apply the change. An outdated change has no effect (R23).

// Plan holds the preconditions of a membership change. It is encoded in ConfChangeV2.Context.
type Plan struct {
	// ConfIndex is the log index of the configuration on which the change was planned.
	ConfIndex uint64
	Fence     command.Fence
}

// A Plan is encoded as this format byte and three uvarints: the configuration's index, the fence's term and the
// fence's number.
const planFormat = 1

// Encode returns the plan in the form in which ConfChangeV2.Context holds it.
func (p Plan) Encode() []byte {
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
		return Plan{}, fmt.Errorf("the plan of a change: format %d: %w", b[0], keys.ErrNewerFormat)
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

// rejectedChange says why a membership change has no effect. All replicas find the same reason.
type rejectedChange struct{ why string }

func (o *rejectedChange) Error() string { return o.why }

func reject(format string, args ...any) error { return &rejectedChange{fmt.Sprintf(format, args...)} }

// validate checks a membership change, and returns an error if it must be rejected. Otherwise it returns the Plan. The
// Plan is zero if the Raft group proposed the change on its own.
func (c *Configuration) validate(change *raftmsg.ConfChangeV2) (Plan, error) {
	if err := c.validateIDs(change.Changes); err != nil {
		return Plan{}, err
	}
	if change.Context == nil {
		return Plan{}, nil
	}
	p, err := parsePlan(change.Context)
	switch {
	case errors.Is(err, keys.ErrNewerFormat):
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

// validateIDs rejects a membership change that adds a replica ID which has left the group (R7a). It also rejects a
// change that would give one store two replica IDs in the group, because a store runs only one replica of a shard
// (R2).
func (c *Configuration) validateIDs(changes []raftmsg.ConfChangeSingle) error {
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
