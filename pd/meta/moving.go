package meta

import (
	"context"
	"fmt"
	"slices"

	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/protobuf/proto"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/process/invariant"
)

// AddStore adds a store to a shard's record, which allows the store to host a voter. It must be called before any
// instruction adds a replica on that store (R23). It is idempotent.
func (t *Term) AddStore(ctx context.Context, s Shard, store ident.StoreID) (Shard, error) {
	switch {
	case slices.Contains(s.Stores, uint64(store)):
		return s, nil
	case len(s.Stores) >= maxShardStores:
		return s, fmt.Errorf("shard %d may have voters on %d stores already: drop those that it has left first", s.Id, len(s.Stores))
	}
	return t.setStores(ctx, s, append(slices.Clone(s.Stores), uint64(store)), s.LeftAt)
}

// DropStore removes a store from a shard's record. The caller must first check cluster.MayLeave, and pass the index of
// the configuration that it has checked. The store may delete its copy of the shard only after DropStore has
// succeeded. DropStore is idempotent.
func (t *Term) DropStore(ctx context.Context, s Shard, store ident.StoreID, confIndex uint64) (Shard, error) {
	i := slices.Index(s.Stores, uint64(store))
	if i < 0 {
		return s, nil
	}
	invariant.True(len(s.Stores) > 1, "store %v is the only one of shard %d", store, s.Id)
	return t.setStores(ctx, s, slices.Delete(slices.Clone(s.Stores), i, i+1), max(s.LeftAt, confIndex))
}

func (t *Term) setStores(ctx context.Context, s Shard, stores []uint64, leftAt uint64) (Shard, error) {
	invariant.True(s.Generation > 0, "the stores of shard %d change before it is formed", s.Id)
	next := proto.CloneOf(s.Shard)
	next.Stores, next.LeftAt = stores, leftAt
	record, err := encode(next)
	if err != nil {
		return s, err
	}
	key := shardKey(ident.ShardID(s.Id))
	revision, err := t.commit(ctx, []clientv3.Cmp{unchanged(key, s.Revision)}, []clientv3.Op{clientv3.OpPut(key, record)})
	if err != nil {
		return s, err
	}
	return Shard{next, revision}, nil
}
