package client

import (
	"context"

	"github.com/miruvor/miruvor/proto/pdpb"
)

// VerifyShards begins or continues to verify shards, and returns how far they are.
func (p Placement) VerifyShards(ctx context.Context, req *pdpb.VerifyShardsRequest) (*pdpb.VerifyShardsResponse, error) {
	return placement(ctx, p, "verify shards", pdpb.PlacementClient.VerifyShards, req)
}

// RebuildReplica begins to replace a replica's data, or reports whether that is done.
func (p Placement) RebuildReplica(ctx context.Context, req *pdpb.RebuildReplicaRequest) (*pdpb.RebuildReplicaResponse, error) {
	return placement(ctx, p, "rebuild replica", pdpb.PlacementClient.RebuildReplica, req)
}
