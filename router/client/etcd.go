package client

import (
	"context"

	"github.com/miruvor/miruvor/proto/kvpb"
)

// SetEtcd creates the etcd of a namespace, or sets the length of its history. It is for miructl namespace, and needs the
// admin role.
func (c *Client) SetEtcd(ctx context.Context, r *kvpb.SetEtcdRequest) (got *kvpb.SetEtcdResponse, err error) {
	err = c.callUnary(ctx, "set_etcd", resumable, func(ctx context.Context, router kvpb.KVClient) (err error) {
		got, err = router.SetEtcd(ctx, r)
		return err
	})
	return got, err
}
