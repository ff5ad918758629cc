package meta

import (
	"context"
	"fmt"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/miruvor/miruvor/proto/metapb"
)

// durabilityKey holds the plan of the last change of the durability settings. The key exists only at feature level
// level.Durability or higher.
const durabilityKey = root + "durability"

// DurabilityPlan holds the plan that etcd stores, and the etcd revision of its last change. The field Plan is nil if
// no plan is stored.
type DurabilityPlan struct {
	Plan     *metapb.DurabilityPlan
	Revision int64
}

// ReadDurability returns the zero DurabilityPlan if the durability has never changed.
func (t *Term) ReadDurability(ctx context.Context) (DurabilityPlan, error) {
	resp, err := t.etcd.Get(ctx, durabilityKey)
	if err != nil {
		return DurabilityPlan{}, fmt.Errorf("read the durability from etcd: %w", err)
	}
	if len(resp.Kvs) == 0 {
		return DurabilityPlan{}, nil
	}
	read := DurabilityPlan{&metapb.DurabilityPlan{}, resp.Kvs[0].ModRevision}
	return read, decode(resp.Kvs[0].Key, resp.Kvs[0].Value, read.Plan)
}

// WriteDurability replaces the plan if it is unchanged since it was read.
func (t *Term) WriteDurability(ctx context.Context, read DurabilityPlan, next *metapb.DurabilityPlan) (DurabilityPlan, error) {
	record, err := encode(next)
	if err != nil {
		return read, err
	}
	revision, err := t.commit(ctx, []clientv3.Cmp{unchanged(durabilityKey, read.Revision)}, []clientv3.Op{clientv3.OpPut(durabilityKey, record)})
	if err != nil {
		return read, err
	}
	return DurabilityPlan{next, revision}, nil
}

// durability returns the durability that this copy of the records specifies. That is the target of the durability
// plan or, without a plan, the durability with which the cluster was created.
func (m Image) durability(c Cluster) (*metapb.Durability, error) {
	plan := metapb.FirstPlan(c.Settings.GetDurability())
	if m[durabilityKey] == nil {
		return plan.Target, nil
	}
	err := decode([]byte(durabilityKey), m[durabilityKey], plan)
	return plan.Target, err
}
