package meta

import (
	"context"
	"fmt"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/miruvor/miruvor/proto/metapb"
)

// durabilityKey tracks the latest change of the durability settings, such as wal.sync.
const durabilityKey = root + "durability"

// DurabilityPlan is etcd's record of the durability settings, such as wal.sync, and of the progress of a change to
// them. The field Plan is nil if the settings have never changed. Revision is the etcd revision of the record's last
// change.
type DurabilityPlan struct {
	Plan     *metapb.DurabilityPlan
	Revision int64
}

// ReadDurability reads the record of the durability settings from etcd. The result is zero if the settings have not
// changed since the cluster was created.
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

// WriteDurability replaces the record of the durability settings in etcd. It returns ErrConflict if the record has
// changed since the caller read it.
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

// durability returns the durability settings in this copy of etcd's records. They are the ones that an administrator
// last asked for, or else the ones with which the cluster was created.
func (m Image) durability(c Cluster) (*metapb.Durability, error) {
	plan := metapb.FirstPlan(c.Settings.GetDurability())
	if m[durabilityKey] == nil {
		return plan.Target, nil
	}
	err := decode([]byte(durabilityKey), m[durabilityKey], plan)
	return plan.Target, err
}
