package meta

import (
	"context"

	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/protobuf/proto"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/process/invariant"
	"github.com/miruvor/miruvor/proto/metapb"
)

// Formed is a new shard that is ready to start. It pairs the shard's current record with the description of its first
// generation.
type Formed struct {
	Shard     Shard
	Formation *metapb.Formation
}

// Form starts the first generation of new shards, by updating their records in etcd. It returns the updated records.
// One call handles only as many shards as fit into an etcd transaction. If any shard has changed since it was read,
// Form writes nothing and returns ErrConflict.
func (t *Term) Form(ctx context.Context, formed []Formed) ([]Shard, error) {
	var conditions []clientv3.Cmp
	var writes []clientv3.Op
	var next []Shard
	for _, f := range formed[:min(chunk, len(formed))] {
		s := f.apply()
		record, err := encode(s)
		if err != nil {
			return nil, err
		}
		key := shardKey(ident.ShardID(s.Id))
		conditions = append(conditions, unchanged(key, f.Shard.Revision))
		writes = append(writes, clientv3.OpPut(key, record))
		next = append(next, Shard{Shard: s})
	}
	revision, err := t.commit(ctx, conditions, writes)
	if err != nil {
		return nil, err
	}
	for i := range next {
		next[i].Revision = revision
	}
	return next, nil
}

func (f Formed) apply() *metapb.Shard {
	invariant.True(f.Formation.Generation == f.Shard.Generation+1,
		"shard %d in generation %d cannot be formed in generation %d", f.Shard.Id, f.Shard.Generation, f.Formation.Generation)
	checkMembers(f.Formation)
	s := proto.CloneOf(f.Shard.Shard)
	s.Generation, s.Formation = f.Formation.Generation, f.Formation
	// List only the stores of the shard's first Raft members in the record. Dropping any other store is safe, because
	// the shard has never run and has no data anywhere.
	s.Stores = nil
	for _, m := range f.Formation.Members {
		s.Stores = append(s.Stores, m.Store)
	}
	return s
}
