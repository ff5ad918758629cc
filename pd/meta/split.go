package meta

import (
	"context"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/process/invariant"
	"github.com/miruvor/miruvor/proto/metapb"
)

// ReserveShards reserves n consecutive shard IDs, and returns the first. They are higher than all IDs given out so
// far, and higher than "floor" (S5). IDs that the caller does not use are lost, which does no harm.
func (t *Term) ReserveShards(ctx context.Context, n int, floor ident.ShardID) (ident.ShardID, error) {
	last, err := t.readNumber(ctx, lastShardKey)
	if err != nil {
		return 0, err
	}
	highest := max(last.value, uint64(floor))
	_, err = t.commit(ctx, []clientv3.Cmp{last.unchanged()}, []clientv3.Op{last.put(highest + uint64(n))})
	return ident.ShardID(highest + 1), err
}

// Split writes one step of a split. It updates the records of the parent shard and its children in one etcd
// transaction (S4). To create a child's record, leave its Resolved.Shard empty; the write then fails if the record
// exists. Split returns the new records, starting with the parent's.
func (t *Term) Split(ctx context.Context, parent Resolved, children []Resolved) ([]Shard, error) {
	conditions, writes, err := replace([]Resolved{parent})
	if err != nil {
		return nil, err
	}
	for _, c := range children {
		checkChild(parent.Next, c.Next)
		record, err := encode(c.Next)
		if err != nil {
			return nil, err
		}
		key := shardKey(ident.ShardID(c.Next.Id))
		conditions = append(conditions, unchanged(key, c.Shard.Revision))
		writes = append(writes, clientv3.OpPut(key, record))
	}
	return t.resolve(ctx, append([]Resolved{parent}, children...), conditions, writes)
}

func checkChild(parent, child *metapb.Shard) {
	invariant.True(child.Parent == parent.Id && parent.Split.HasChild(child.Id) && child.Serves() == parent.Split.Ended(),
		"the record of shard %d does not fit the split of shard %d", child.Id, parent.Id)
	if child.Serves() {
		checkMembers(child.Formation)
	}
}

// overrulesSplit reports whether this update is a recovery that cancels an almost complete split (state READY).
// Routers may already know the split's children. The recovered shard must then get a higher epoch than the children,
// so that its route replaces theirs (S18).
func (r *Resolved) overrulesSplit() bool {
	return r.Shard.GetSplit().GetState() == metapb.SplitState_SPLIT_STATE_READY && r.Next.Generation != r.Shard.Generation
}

// checkSplit asserts that the new record, r.Next, does not take the shard's split back to an earlier state. A
// completed split must not be undone, and an abandoned attempt must not be resumed.
func (r *Resolved) checkSplit() {
	was, next := r.Shard.GetSplit(), r.Next.GetSplit()
	if next.GetAttempt() != was.GetAttempt() {
		invariant.True(next.GetAttempt() == was.GetAttempt()+1 && !was.Pending() && !was.Ended(),
			"shard %d begins split attempt %d after attempt %d in state %v", r.Next.Id, next.GetAttempt(), was.GetAttempt(), was.GetState())
		return
	}
	invariant.True(next.GetState() >= was.GetState() && (!was.Ended() || (next.Ended() && r.Next.Generation == r.Shard.Generation)),
		"the split of shard %d goes from %v to %v", r.Next.Id, was.GetState(), next.GetState())
	invariant.True(!r.overrulesSplit() || next.GetState() == metapb.SplitState_SPLIT_STATE_VOID,
		"shard %d is recovered, and its split is %v", r.Next.Id, next.GetState())
}
