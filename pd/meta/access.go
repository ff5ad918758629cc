package meta

import (
	"context"
	"fmt"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/proto/pdpb"
)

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

// WriteAccess replaces the access policy in etcd. A Refusal means that nothing was written. After any other error,
// the write may still take effect for as long as this driver leads.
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

// FirstAccess is a callback that supplies the initial access policy when a cluster is created.
type FirstAccess func() (*pdpb.AccessPolicy, error)

// writes returns the etcd operations that store a new cluster's feature level and access policy. The caller commits
// them in the transaction that creates the cluster, so that the cluster never exists without its policy.
func (first FirstAccess) writes() ([]clientv3.Op, error) {
	// The level rises further once the driver knows which releases the initial stores run (L14).
	format := clientv3.OpPut(formatKey, encodeNumber(uint64(level.Oldest)))
	if first == nil {
		return []clientv3.Op{format}, nil
	}
	policy, err := first()
	if err != nil {
		return nil, err
	}
	put, err := putAccess(policy)
	return []clientv3.Op{put, format}, err
}
