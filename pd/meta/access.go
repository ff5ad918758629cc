package meta

import (
	"context"
	"fmt"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// AccessLevel is the feature level from which the access policy is stored. Drivers that would
// ignore the policy do not campaign at this level (L8).
const AccessLevel = level.Txn

// ReadAccess returns the access policy, which is empty until it is first written.
func (t *Term) ReadAccess(ctx context.Context) (*pdpb.AccessPolicy, error) {
	resp, err := t.etcd.Get(ctx, accessKey)
	if err != nil {
		return nil, fmt.Errorf("read users and roles from etcd: %w", err)
	}
	policy := &pdpb.AccessPolicy{}
	if len(resp.Kvs) == 0 {
		return policy, nil
	}
	return policy, decode(resp.Kvs[0].Key, resp.Kvs[0].Value, policy)
}

// WriteAccess replaces the access policy. After an error other than a Refusal the write may
// still take effect, until the term ends.
func (t *Term) WriteAccess(ctx context.Context, policy *pdpb.AccessPolicy) error {
	put, err := putAccess(policy)
	if err != nil {
		return err
	}
	_, err = t.commit(ctx, nil, []clientv3.Op{put})
	return err
}

func putAccess(policy *pdpb.AccessPolicy) (clientv3.Op, error) {
	record, err := encode(policy)
	if err != nil {
		return clientv3.Op{}, refuse("users and roles cannot be stored: %v", err)
	}
	if len(record) > maxAccessBytes {
		return clientv3.Op{}, refuse("users and roles would take more than 1 MiB: remove unused users and tokens, or share grants through roles")
	}
	return clientv3.OpPut(accessKey, record), nil
}

// FirstAccess returns the access policy of a new cluster.
type FirstAccess func() (*pdpb.AccessPolicy, error)

// writes returns the etcd writes of a new cluster's feature level and access policy. They are committed together with
// the cluster's ID, so that the cluster never exists without its access policy.
func (first FirstAccess) writes() ([]clientv3.Op, error) {
	if first == nil {
		// The cluster stays at the first feature level until the releases of its initial stores are known (L14).
		return []clientv3.Op{clientv3.OpPut(formatKey, encodeNumber(uint64(level.First)))}, nil
	}
	policy, err := first()
	if err != nil {
		return nil, err
	}
	put, err := putAccess(policy)
	return []clientv3.Op{put, clientv3.OpPut(formatKey, encodeNumber(uint64(AccessLevel)))}, err
}
