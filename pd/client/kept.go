package client

import (
	"context"

	"github.com/miruvor/miruvor/proto/pdpb"
)

// ReadKeptCopy returns one page of keys from a kept copy.
func (p Placement) ReadKeptCopy(ctx context.Context, req *pdpb.ReadKeptCopyRequest) (*pdpb.ReadKeptCopyResponse, error) {
	return placement(ctx, p, "read kept copy", pdpb.PlacementClient.ReadKeptCopy, req)
}

// DiscardKeptCopy deletes replica data that a store has set aside for an administrator.
func (p Placement) DiscardKeptCopy(ctx context.Context, req *pdpb.DiscardKeptCopyRequest) error {
	_, err := placement(ctx, p, "discard kept copy", pdpb.PlacementClient.DiscardKeptCopy, req)
	return err
}

// AnswerKeptCall sends a store's response after the placement driver has asked it to read or discard a kept copy.
func (c *Client) AnswerKeptCall(ctx context.Context, req *pdpb.AnswerKeptCallRequest) error {
	_, err := unary(ctx, c, "answer kept call", pdpb.PDClient.AnswerKeptCall, req)
	return err
}
