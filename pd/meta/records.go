package meta

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"go.etcd.io/etcd/api/v3/mvccpb"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// Cluster holds the cluster's ID and the settings with which it was created. They never change.
type Cluster struct {
	ID       ident.ClusterID       `json:"id"`
	Settings *pdpb.ClusterSettings `json:"settings"`
}

// Store is a store's record in etcd, with the etcd revision of its last change.
type Store struct {
	*metapb.Store
	Revision int64
}

// Shard is a shard's record in etcd, with the etcd revision of its last change.
type Shard struct {
	*metapb.Shard
	Revision int64
}

// Records holds the records of all stores and shards, and the plan for the initial shards, as of one etcd revision.
type Records struct {
	Stores    []Store
	Shards    []Shard
	Bootstrap *BootstrapPlan // nil until the initial shards have been planned
}

// StoresByRevision lists the stores in the order in which they last changed.
func (p Records) StoresByRevision() []Store {
	return slices.SortedFunc(slices.Values(p.Stores), func(a, b Store) int { return cmp.Compare(a.Revision, b.Revision) })
}

// ReadCluster returns the cluster, or false if there is none yet.
func ReadCluster(ctx context.Context, etcd clientv3.KV) (Cluster, bool, error) {
	resp, err := etcd.Get(ctx, clusterKey)
	if err != nil {
		return Cluster{}, false, fmt.Errorf("read the cluster from etcd: %w", err)
	}
	if len(resp.Kvs) == 0 {
		return Cluster{}, false, nil
	}
	var c Cluster
	err = decodeJSON(resp.Kvs[0].Key, resp.Kvs[0].Value, &c)
	return c, err == nil, err
}

// Read returns the records of all stores and shards, and the plan for the initial shards.
func (t *Term) Read(ctx context.Context) (Records, error) {
	defer t.recordSets.changes.Add(1)
	stores, err := t.readPrefix(ctx, storePrefix, 0)
	if err != nil {
		return Records{}, err
	}
	// Read the shard records and the bootstrap plan at the same etcd revision as the store records, so that all are
	// consistent. This fails if an external etcd has just compacted that revision. The driver then tries again later.
	revision := stores.Header.Revision
	shards, err := t.readPrefix(ctx, shardPrefix, revision)
	if err != nil {
		return Records{}, err
	}
	plan, err := t.etcd.Get(ctx, bootstrapKey, clientv3.WithRev(revision))
	if err != nil {
		return Records{}, fmt.Errorf("read the bootstrap plan from etcd: %w", err)
	}
	return decodeRecords(stores.Kvs, shards.Kvs, plan.Kvs)
}

func decodeRecords(stores, shards, plan []*mvccpb.KeyValue) (p Records, err error) {
	for _, kv := range stores {
		s, err := decodeStore(kv)
		if err != nil {
			return Records{}, err
		}
		p.Stores = append(p.Stores, s)
	}
	for _, kv := range shards {
		s := Shard{&metapb.Shard{}, kv.ModRevision}
		if err := decode(kv.Key, kv.Value, s.Shard); err != nil {
			return Records{}, err
		}
		p.Shards = append(p.Shards, s)
	}
	if len(plan) > 0 {
		p.Bootstrap = &BootstrapPlan{revision: plan[0].ModRevision}
		err = decodeJSON(plan[0].Key, plan[0].Value, p.Bootstrap)
	}
	return p, err
}

func (t *Term) readPrefix(ctx context.Context, prefix string, revision int64) (*clientv3.GetResponse, error) {
	resp, err := t.etcd.Get(ctx, prefix, clientv3.WithPrefix(), clientv3.WithRev(revision))
	if err != nil {
		return nil, fmt.Errorf("read %s from etcd: %w", prefix, err)
	}
	return resp, nil
}

func decodeStore(kv *mvccpb.KeyValue) (Store, error) {
	s := Store{&metapb.Store{}, kv.ModRevision}
	return s, decode(kv.Key, kv.Value, s.Store)
}
