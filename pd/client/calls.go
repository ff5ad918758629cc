package client

import (
	"cmp"
	"context"

	"google.golang.org/grpc"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// Register gives a new data directory its store ID, or checks the ID of a known directory. It keeps trying until the
// context ends, because a store without an ID can do nothing else. If Refused(err) is true, the driver has rejected
// the store, and a retry will not help.
func (c *Client) Register(ctx context.Context, req *pdpb.RegisterRequest) (*pdpb.RegisterResponse, error) {
	return unary(ctx, c, "register", pdpb.PDClient.Register, req)
}

// ClusterStatus returns the cluster's status. Without a deadline in ctx it gives up after 5 s,
// as do ListStores, ListShards and Discover.
func (c *Client) ClusterStatus(ctx context.Context) (*pdpb.ClusterStatusResponse, error) {
	ctx, cancel := withDefaultTimeout(ctx)
	defer cancel()
	return unary(ctx, c, "cluster status", pdpb.PDClient.ClusterStatus, &pdpb.ClusterStatusRequest{})
}

// ListStores lists every registered store.
func (c *Client) ListStores(ctx context.Context) (*pdpb.ListStoresResponse, error) {
	ctx, cancel := withDefaultTimeout(ctx)
	defer cancel()
	return unary(ctx, c, "list stores", pdpb.PDClient.ListStores, &pdpb.ListStoresRequest{})
}

// ListShards lists the named shards, all of them if none is named.
func (c *Client) ListShards(ctx context.Context, shards ...ident.ShardID) (*pdpb.ListShardsResponse, error) {
	ctx, cancel := withDefaultTimeout(ctx)
	defer cancel()
	req := &pdpb.ListShardsRequest{}
	for _, s := range shards {
		req.Shards = append(req.Shards, uint64(s))
	}
	return unary(ctx, c, "list shards", pdpb.PDClient.ListShards, req)
}

// RecoverShard reports what a forced recovery needs and what it may lose. If the request's Commit field is set, the
// recovery is also started.
func (c *Client) RecoverShard(ctx context.Context, req *pdpb.RecoverShardRequest) (*pdpb.RecoverShardResponse, error) {
	ctx, cancel := withDefaultTimeout(ctx)
	defer cancel()
	return unary(ctx, c, "recover shard", pdpb.PDClient.RecoverShard, req)
}

// Discover asks any router or placement driver for the cluster's endpoints.
func (c *Client) Discover(ctx context.Context) (*pdpb.DiscoverResponse, error) {
	ctx, cancel := withDefaultTimeout(ctx)
	defer cancel()
	var resp *pdpb.DiscoverResponse
	err := c.call(ctx, "discover", func(ctx context.Context, at endpoint) (err error) {
		resp, err = pdpb.NewDiscoveryClient(at.conn).Discover(ctx, &pdpb.DiscoverRequest{})
		return cmp.Or(err, c.caller().checkResponse(resp))
	})
	return resp, err
}

// unary makes one call of the PD service to the leader.
func unary[Req, Resp any](ctx context.Context, c *Client, what string,
	method func(pdpb.PDClient, context.Context, Req, ...grpc.CallOption) (Resp, error), req Req,
) (resp Resp, err error) {
	err = c.call(ctx, what, func(ctx context.Context, at endpoint) (err error) {
		resp, err = method(pdpb.NewPDClient(at.conn), ctx, req)
		return cmp.Or(err, c.caller().checkResponse(resp))
	})
	return resp, err
}
