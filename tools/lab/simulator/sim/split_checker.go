package sim

import (
	"maps"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/proto/localpb"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/shard/engine"
	"github.com/miruvor/miruvor/shard/fsm"
	"github.com/miruvor/miruvor/shard/partition"
)

// After a split, the checker's history of each child starts as a copy of the parent's history. A write to one of the
// other child's keys becomes a placeholder, so that all writes keep their sequence numbers.
//
// The copy is made as soon as any replica applies EndShard, the log entry that hands the parent's keys to the
// children. A recovery can still undo the split at that point. The split is final once a child commits an entry, or
// etcd records the handover. From then on, all operations are checked against the children's histories, even those
// that the parent answers.

// splitLineage records for the checker which shards have split, and into which children.
type splitLineage struct {
	// origins maps each child of a split to its starting point, including the parent's history of writes. A child is
	// added as soon as any replica applies the log entry that hands the parent's keys to the children.
	origins map[ident.ShardID]*origin
	// children maps each shard that has split to the new shards, once they have taken over its keys.
	children map[ident.ShardID][]ident.ShardID
}

// origin links a split's child shard to the history of its parent, which the child inherits.
type origin struct {
	record   *metapb.Shard
	siblings []uint64 // the shard IDs of both children of the split
	from     *history
}

func inRange(r *metapb.HashRange, key string) bool {
	hash := uint32(partition.Of([]byte(key)))
	return r.First <= hash && hash <= r.Last
}

// home returns the shard that owns a key now. It starts at the given shard, which once owned the key, and follows the
// splits.
func (x *Checker) home(id ident.ShardID, key string) ident.ShardID {
	for _, child := range x.splitLineage.children[id] {
		if inRange(x.splitLineage.origins[child].record.Range, key) {
			return x.home(child, key)
		}
	}
	return id
}

// checkEnded checks a replica of a shard that has ended. The replica's state must not have changed since the handover
// (S12). The first call for a split also gives each child a copy of the parent's history of writes.
func (x *Checker) checkEnded(n *node, id ident.ShardID, state fsm.State, end *fsm.End) {
	h := x.historyIn(id, state.Generation)
	if at := h.marks[end.At.Index]; at.sequence != state.Sequence || at.time != state.Time || at.level != state.Level {
		x.world.fail("shard %v ended at %d with %+v, and store %v has taken it to %+v", id, end.At.Index, at, n.id, state)
	}
	if state.Applied == end.At {
		x.world.reach(endApplied, n)
	}
	parent := &metapb.Shard{}
	if err := proto.Unmarshal(end.Split, parent); err != nil {
		x.world.fail("the end of shard %v: %v", id, err)
		return
	}
	for _, c := range parent.Split.Children {
		child := ident.ShardID(c.Shard)
		if x.splitLineage.origins[child] != nil {
			continue
		}
		if now := x.world.pd.records[id-1]; now.Generation == state.Generation &&
			(!now.Split.HasChild(c.Shard) || now.Split.State != metapb.SplitState_SPLIT_STATE_READY) {
			x.world.fail("shard %v ends in attempt %d, and etcd has %v", id, parent.Split.Attempt, now.Split)
		}
		o := &origin{parent.BegunChild(c, end.At.Index, end.At.Term), parent.Split.ChildIDs(), h}
		x.splitLineage.origins[child] = o
		x.versionBases[child] = maps.Clone(x.versionBases[id])
		first := newHistory()
		first.marks[end.At.Index] = h.marks[end.At.Index]
		first.versions[end.At.Index] = state.Version()
		first.settling = h.settling.recoveredAt(point{end.At.Index, state.Sequence}, state.MajoritySync)
		first.inherit(o)
		x.histories[child] = slices.Repeat([]*history{first}, int(o.record.Generation))
	}
}

// inherit fills the history of a split's child shard with the parent's writes. A write to a key outside the child's
// hash range becomes an empty placeholder, so that the other writes keep their sequence numbers.
func (h *history) inherit(o *origin) {
	h.effects, h.recoveries = slices.Clone(o.from.effects), max(h.recoveries, o.from.recoveries)
	for i := range h.effects {
		if e := &h.effects[i]; e.foreign || !inRange(o.record.Range, e.key) {
			*e = effect{foreign: true}
		}
	}
	// The parent's copies stay until a majority has the child's (S22).
	h.settling.settled = later(h.settling.settled, o.from.settling.settled)
	clear(h.keys)
	for name, k := range o.from.keys {
		if inRange(o.record.Range, name) {
			own := *k
			own.changes = slices.Clone(k.changes)
			h.keys[name] = &own
		}
	}
}

// childApplied tells the checker that a shard has applied a log entry. If the shard is a split's child, its first
// entry after the base index makes the split final. From then on, the checker looks up the parent's keys in the
// children's histories.
func (x *Checker) childApplied(id ident.ShardID, index uint64) {
	if o := x.splitLineage.origins[id]; o != nil && index > o.record.Formation.BaseIndex {
		x.moveKeys(ident.ShardID(o.record.Parent), o.siblings)
	}
}

// moveKeys records that a split is final. From now on, operations on the parent's keys are checked against the
// histories of the child shards.
func (x *Checker) moveKeys(parent ident.ShardID, children []uint64) {
	if known := x.splitLineage.children[parent]; known != nil {
		if uint64(known[0]) != children[0] {
			x.world.fail("shard %v has split into %v and into %v", parent, known, children)
		}
		return
	}
	for _, id := range children {
		child := ident.ShardID(id)
		o := x.splitLineage.origins[child]
		if o == nil || o.from != x.history(parent) {
			x.world.fail("shard %v takes over from shard %v, which has not ended in its newest generation", child, parent)
			return
		}
		// Copy the parent's history to the child once more. The first copy may be outdated, because a history also
		// records which writes clients have seen so far.
		x.history(child).inherit(o)
		x.splitLineage.children[parent] = append(x.splitLineage.children[parent], child)
	}
	for _, o := range x.operations {
		if o.kind != scan {
			o.shard = x.home(o.shard, o.key)
		}
	}
}

// checkVoid checks an abandoned (void) split. Its child shards must never have served a request.
//
// A store may still have started replicas of the children. To supersede those replicas, the parent must then get a
// higher generation and range version than the children had (S18).
func (x *Checker) checkVoid(was, is *metapb.Shard) {
	begun := x.splitLineage.origins[ident.ShardID(is.Split.Children[0].Shard)]
	switch {
	case is.Split.Diverged && !x.world.splits.damaged:
		x.world.fail("the split of shard %d reports a damaged replica, and there is none: %s", is.Id, is.Split.CancelReason)
	case x.splitLineage.children[ident.ShardID(is.Id)] != nil:
		x.world.fail("the split of shard %d is void, and its children have served", is.Id)
	case begun != nil && (is.Generation <= begun.record.Generation || is.Version <= begun.record.Version):
		x.world.fail("shard %d ended in generation %d, and goes on in generation %d, version %d", is.Id, was.Generation, is.Generation, is.Version)
	}
}

// checkParentDropped is called when a split's parent is dropped. It checks that a majority of each child's replicas
// has the child's data (S22).
func (x *Checker) checkParentDropped(parent *metapb.Shard) {
	for _, id := range parent.Split.ChildIDs() {
		members, have := x.world.shape.members[id-1], 0
		for _, n := range x.world.nodes {
			if n.reached(ident.ShardID(id)).index >= parent.Split.EndIndex {
				have++
			}
		}
		if 2*have <= len(members) {
			x.world.fail("shard %d is dropped, and only %d stores have its child %d", parent.Id, have, id)
		}
	}
}

// checkChild checks a split's child shard when it starts. The child's stored count of expiring keys must equal the
// number of entries in its expiry index. checkInstalled checks the rest of the child's data.
func (x *Checker) checkChild(n *node, id ident.ShardID, p *progress, space uint32) {
	o := x.splitLineage.origins[id]
	if o == nil || p.index != o.record.Formation.BaseIndex {
		return
	}
	if stored, indexed, err := n.countExpiries(engine.Space(space)); err != nil || stored != indexed {
		x.world.fail("store %v begins shard %v with a count of %d expiries, and its index has %d (%v)", n.id, id, stored, indexed, err)
	}
	x.world.reach(childBegun, n)
}

// startsWithCopy reports whether the new space s is being filled by a split, with data from the parent shard. That is
// assumed if the space has no replica yet, or only a sealed one. Call it only for a space in which no log entry has
// been applied.
func (n *node) startsWithCopy(s engine.Space) bool {
	row := n.rows[n.shardIn(s)]
	return row == nil || row.State == localpb.ReplicaState_REPLICA_STATE_SEALED
}
