package client

import (
	"context"

	"github.com/miruvor/miruvor/proto/pdpb"
)

// VerifyShards begins or continues to check that the replicas of shards have the same data, and returns the progress.
func (p Placement) VerifyShards(ctx context.Context, req *pdpb.VerifyShardsRequest) (*pdpb.VerifyShardsResponse, error) {
	return placement(ctx, p, "verify shards", pdpb.PlacementClient.VerifyShards, req)
}

// RebuildReplica begins to replace a replica's data. Later calls report whether the rebuild is done.
func (p Placement) RebuildReplica(ctx context.Context, req *pdpb.RebuildReplicaRequest) (*pdpb.RebuildReplicaResponse, error) {
	return placement(ctx, p, "rebuild replica", pdpb.PlacementClient.RebuildReplica, req)
}
