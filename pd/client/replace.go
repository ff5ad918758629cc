package client

import (
	"context"

	"github.com/miruvor/miruvor/proto/pdpb"
)

// ReplaceStore asks for the removal of the calling store, whose data directory is unusable.
func (c *Client) ReplaceStore(ctx context.Context, req *pdpb.ReplaceStoreRequest) (*pdpb.ReplaceStoreResponse, error) {
	return unary(ctx, c, "replace store", pdpb.PDClient.ReplaceStore, req)
}

// CheckRebuilt asks whether the files of a replaced store may be deleted.
func (c *Client) CheckRebuilt(ctx context.Context, req *pdpb.CheckRebuiltRequest) (*pdpb.CheckRebuiltResponse, error) {
	return unary(ctx, c, "check rebuilt", pdpb.PDClient.CheckRebuilt, req)
}
