package meta

import (
	"context"

	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/protobuf/proto"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/process/invariant"
	"github.com/miruvor/miruvor/proto/metapb"
)

// Resolved is a planned update of a shard's record, such as one step of a recovery or split. Shard is the current
// record, and Next is its replacement. The update is a compare-and-swap on one etcd key. It fails if any part of the
// record has changed since it was read (R23).
type Resolved struct {
	Shard Shard
	Next  *metapb.Shard
}

// Resolve writes one step of recovery for several shards: it replaces their records, and returns the new records. One
// call handles only as many shards as fit into an etcd transaction. The write is atomic: ErrConflict means that a
// shard changed since it was read, and nothing was written.
func (t *Term) Resolve(ctx context.Context, resolved []Resolved) ([]Shard, error) {
	conditions, writes, err := replace(resolved[:min(chunk, len(resolved))])
	if err != nil {
		return nil, err
	}
	return t.resolve(ctx, resolved[:min(chunk, len(resolved))], conditions, writes)
}

// Recover writes a forced recovery of a shard to etcd. In one transaction, it replaces the shard's record and
// permanently removes the given dead stores from the cluster. It returns the new records of the shard and of the
// stores that it has removed.
func (t *Term) Recover(ctx context.Context, r Resolved, dead []ident.StoreID) (Shard, []Store, error) {
	if len(dead) > chunk {
		return Shard{}, nil, refuse("%d stores are too many to be declared dead at once: at most %d", len(dead), chunk)
	}
	conditions, writes, err := replace([]Resolved{r})
	if err != nil {
		return Shard{}, nil, err
	}
	var banned []Store
	for _, id := range dead {
		s, err := t.readStore(ctx, id)
		if err != nil {
			return Shard{}, nil, err
		}
		if s == nil {
			return Shard{}, nil, refuse("store %v is not registered in this cluster", id)
		}
		// The recovery of another shard has banned it. Each write would send the list of stores to all processes again.
		if s.State == metapb.StoreState_STORE_STATE_REMOVED {
			continue
		}
		conditions = append(conditions, unchanged(storeKey(id), s.Revision))
		s.State = metapb.StoreState_STORE_STATE_REMOVED
		record, err := encode(s.Store)
		if err != nil {
			return Shard{}, nil, err
		}
		writes = append(writes, clientv3.OpPut(storeKey(id), record))
		banned = append(banned, *s)
	}
	next, err := t.resolve(ctx, []Resolved{r}, conditions, writes)
	if err != nil {
		return Shard{}, nil, err
	}
	for i := range banned {
		banned[i].Revision = next[0].Revision
	}
	return next[0], banned, nil
}

func replace(resolved []Resolved) (conditions []clientv3.Cmp, writes []clientv3.Op, err error) {
	for _, r := range resolved {
		r.check()
		record, err := encode(r.Next)
		if err != nil {
			return nil, nil, err
		}
		key := shardKey(ident.ShardID(r.Shard.Id))
		conditions = append(conditions, unchanged(key, r.Shard.Revision))
		writes = append(writes, clientv3.OpPut(key, record))
	}
	return conditions, writes, nil
}

func (t *Term) resolve(ctx context.Context, resolved []Resolved, conditions []clientv3.Cmp, writes []clientv3.Op) ([]Shard, error) {
	revision, err := t.commit(ctx, conditions, writes)
	if err != nil {
		return nil, err
	}
	var next []Shard
	for _, r := range resolved {
		next = append(next, Shard{r.Next, revision})
	}
	return next, nil
}

// check asserts that r.Next is a valid replacement for the shard's current record. Both records must describe the
// same shard. The generation, the recovery attempt and the state of a split must not go backwards.
func (r *Resolved) check() {
	was, next := r.Shard, r.Next
	r.checkSplit()
	version, following := was.Version, was.Generation+1
	if r.overrulesSplit() {
		version, following = version+2, following+1
	}
	invariant.True(next.Id == was.Id && next.Version == version && proto.Equal(next.Range, was.Range),
		"the next record of shard %d is that of another", was.Id)
	invariant.True(next.GetSeal().GetAttempt() >= was.GetSeal().GetAttempt(), "shard %d goes back to an earlier attempt", was.Id)
	switch next.Generation {
	case was.Generation:
	case following:
		checkMembers(next.Formation)
		invariant.True(was.GetSeal().GetState() == metapb.SealState_SEAL_STATE_SEALING,
			"shard %d is recovered before its generation %d has ended", was.Id, was.Generation)
	default:
		invariant.True(false, "shard %d in generation %d cannot be formed in generation %d", was.Id, was.Generation, next.Generation)
	}
}

func checkMembers(f *metapb.Formation) {
	for _, m := range f.Members {
		invariant.True(uint64(ident.PeerID(m.Id).Store()) == m.Store,
			"peer %v is not a replica ID of store %d", ident.PeerID(m.Id), m.Store)
	}
}
