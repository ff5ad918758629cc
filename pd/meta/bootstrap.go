package meta

import (
	"context"
	"crypto/rand"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/process/invariant"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/shard/partition"
)

// BootstrapPlan determines the initial shards. The plan is written to etcd before the shards, and is marked done
// after the last shard. Any leader can thus continue by writing the shards that are still missing.
type BootstrapPlan struct {
	FirstShard ident.ShardID   `json:"first_shard"`
	Shards     int             `json:"shards"`
	Replicas   int             `json:"replicas"`
	Stores     []ident.StoreID `json:"stores"`
	// Layout lists the stores of each shard until the plan is done. Without it, shard i begins on the stores i, i+1,
	// and so on.
	Layout [][]ident.StoreID `json:"layout,omitempty"`
	Done   bool              `json:"done"`

	revision int64
}

// EnsureCluster reads the cluster's ID and settings from etcd. If there is no cluster yet, it creates one with the
// given settings, and with the access policy that "first" returns. If "first" is nil, the new cluster requires no
// authentication. EnsureCluster fails if the cluster's feature level is too new for this release.
func (t *Term) EnsureCluster(ctx context.Context, wanted *pdpb.ClusterSettings, first FirstAccess) (Cluster, error) {
	if _, err := t.Level(ctx); err != nil {
		return Cluster{}, err
	}
	if c, ok, err := ReadCluster(ctx, t.etcd); ok || err != nil {
		return c, err
	}
	c := Cluster{ID: randomCluster(), Settings: wanted}
	record, err := encodeJSON(c)
	if err != nil {
		return Cluster{}, err
	}
	writes, err := first.writes()
	if err != nil {
		return Cluster{}, err
	}
	_, err = t.commit(ctx, []clientv3.Cmp{absent(clusterKey)}, append(writes, clientv3.OpPut(clusterKey, record)))
	return c, err
}

func randomCluster() ident.ClusterID {
	for {
		var b [8]byte
		_, err := rand.Read(b[:])
		invariant.NoError(err, "drawing a cluster id")
		if id := ident.ClusterID(binary.BigEndian.Uint64(b[:])); id != 0 {
			return id
		}
	}
}

// Bootstrap does the next etcd write that is needed to create the initial shards, and reports whether the bootstrap
// is complete. The layout may be nil. If etcd already has a BootstrapPlan, the given stores and layout are ignored.
func (t *Term) Bootstrap(ctx context.Context, settings *pdpb.ClusterSettings, stores []ident.StoreID, layout [][]ident.StoreID) (done bool, err error) {
	p, err := t.Read(ctx)
	if err != nil {
		return false, err
	}
	switch missing := p.missing(); {
	case p.Bootstrap == nil:
		return false, t.plan(ctx, settings, stores, layout)
	case p.Bootstrap.Done:
		return true, nil
	case len(missing) > 0:
		return false, t.layChunk(ctx, missing[:min(chunk, len(missing))])
	default:
		return true, t.markDone(ctx, *p.Bootstrap)
	}
}

// plan reserves the shard IDs and writes the BootstrapPlan in one transaction, so that no ID is lost or given out
// twice.
func (t *Term) plan(ctx context.Context, settings *pdpb.ClusterSettings, stores []ident.StoreID, layout [][]ident.StoreID) error {
	if len(stores) == 0 {
		return errors.New("no shards without stores")
	}
	last, err := t.readNumber(ctx, lastShardKey)
	if err != nil {
		return err
	}
	plan := BootstrapPlan{
		FirstShard: ident.ShardID(last.value + 1),
		Shards:     int(settings.Shards),
		Replicas:   min(int(settings.ReplicationFactor), len(stores)),
		Stores:     slices.Sorted(slices.Values(stores)),
		Layout:     layout,
	}
	record, err := encodeJSON(plan)
	if err != nil {
		return err
	}
	_, err = t.commit(ctx, []clientv3.Cmp{absent(bootstrapKey), last.unchanged()}, []clientv3.Op{
		clientv3.OpPut(bootstrapKey, record),
		last.put(last.value + uint64(plan.Shards)),
	})
	return err
}

func (t *Term) layChunk(ctx context.Context, shards []*metapb.Shard) error {
	var conditions []clientv3.Cmp
	var writes []clientv3.Op
	for _, s := range shards {
		record, err := encode(s)
		if err != nil {
			return err
		}
		key := shardKey(ident.ShardID(s.Id))
		conditions = append(conditions, absent(key))
		writes = append(writes, clientv3.OpPut(key, record))
	}
	_, err := t.commit(ctx, conditions, writes)
	return err
}

func (t *Term) markDone(ctx context.Context, plan BootstrapPlan) error {
	revision := plan.revision
	plan.Done, plan.Layout = true, nil
	record, err := encodeJSON(plan)
	if err != nil {
		return err
	}
	_, err = t.commit(ctx, []clientv3.Cmp{unchanged(bootstrapKey, revision)},
		[]clientv3.Op{clientv3.OpPut(bootstrapKey, record)})
	return err
}

// missing returns the initial shards that the bootstrap plan lists, but that have no record in etcd yet.
func (p Records) missing() []*metapb.Shard {
	if p.Bootstrap == nil {
		return nil
	}
	written := make(map[uint64]bool)
	for _, s := range p.Shards {
		written[s.Id] = true
	}
	return slices.DeleteFunc(p.Bootstrap.shards(), func(s *metapb.Shard) bool { return written[s.Id] })
}

// shards returns the records of the initial shards, which divide the hash space evenly. A shard's first store tends to
// become its first leader.
func (plan BootstrapPlan) shards() []*metapb.Shard {
	var all []*metapb.Shard
	for i, r := range partition.Even(plan.Shards) {
		s := &metapb.Shard{
			Id:      uint64(plan.FirstShard) + uint64(i),
			Range:   &metapb.HashRange{First: uint32(r.First), Last: uint32(r.Last)},
			Version: 1,
		}
		for _, id := range plan.storesOf(i) {
			s.Stores = append(s.Stores, uint64(id))
		}
		all = append(all, s)
	}
	return all
}

func (plan BootstrapPlan) storesOf(i int) (stores []ident.StoreID) {
	if i < len(plan.Layout) {
		return plan.Layout[i]
	}
	for j := range plan.Replicas {
		stores = append(stores, plan.Stores[(i+j)%len(plan.Stores)])
	}
	return stores
}

// number is a counter or an ID as read from etcd. Its value is zero if the key does not exist.
type number struct {
	key      string
	value    uint64
	revision int64
}

func (t *Term) readNumber(ctx context.Context, key string) (number, error) {
	return readNumber(ctx, t.etcd, key)
}

func readNumber(ctx context.Context, etcd *clientv3.Client, key string) (number, error) {
	resp, err := etcd.Get(ctx, key)
	if err != nil {
		return number{}, fmt.Errorf("read %s from etcd: %w", key, err)
	}
	n := number{key: key}
	if len(resp.Kvs) == 0 {
		return n, nil
	}
	n.revision = resp.Kvs[0].ModRevision
	n.value, err = parseNumber(resp.Kvs[0].Value)
	return n, err
}

func (n number) unchanged() clientv3.Cmp { return unchanged(n.key, n.revision) }

func (n number) put(value uint64) clientv3.Op { return clientv3.OpPut(n.key, encodeNumber(value)) }
