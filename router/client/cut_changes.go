package client

import (
	"context"

	"github.com/miruvor/miruvor/proto/kvpb"
)

// CreateHeldCut takes a consistent snapshot, like [Client.CreateCut]. In addition, it makes the shards hold on to
// their later changes for some hours. Incremental backups need this: [Client.CutChanges] can then list what changed
// between this snapshot and a later one.
func (c *Client) CreateHeldCut(ctx context.Context) (Cut, error) {
	cut, err := c.createCut(ctx, &kvpb.CreateCutRequest{HoldHistory: true})
	if err == nil && len(cut.Positions) == 0 {
		_ = c.ReleaseCut(ctx, cut.Token) // if this fails, the snapshot expires by itself
		return Cut{}, failure(nil, kvpb.Reason_REASON_UNIMPLEMENTED, "the router is too old for a continuous backup: upgrade all routers")
	}
	return cut, err
}

// CutChanges returns a page of the records that were written between two cuts, which are consistent snapshots. Both
// must come from [Client.CreateHeldCut]. The token identifies the later cut. For the first page, pass one of the
// earlier cut's [Cut.Positions] as "after". For each later page, pass the position at which the previous page ended.
//
// The call needs read permission on all keys. It fails with the reason HISTORY_GONE if the changes are no longer
// known.
func (c *Client) CutChanges(ctx context.Context, token []byte, after *kvpb.CutPosition) (page *kvpb.CutChangesResponse, err error) {
	err = c.callUnary(ctx, "cut_changes", resumable, func(ctx context.Context, router kvpb.KVClient) (err error) {
		page, err = router.CutChanges(ctx, &kvpb.CutChangesRequest{Token: token, After: after})
		return err
	})
	return page, err
}

// DumpAtCut reads a part of a collection, starting at the given element offset. It reads from the [Cut] (a consistent
// snapshot) that the token identifies.
//
// The optional "stretches" select elements: 3, 5, 2 means read 3 elements, skip 5, and read 2. They work only if the
// cut comes from [Client.CreateHeldCut].
func (c *Client) DumpAtCut(ctx context.Context, token, key []byte, offset uint64, stretches ...uint64) (Piece, error) {
	p, err := c.dumpPiece(ctx, &kvpb.DumpRequest{Key: key, CutToken: token, Offset: offset, Stretches: stretches})
	if err == nil && p.Type == TypeString {
		return Piece{}, failure(nil, kvpb.Reason_REASON_INVALID_ARGUMENT, "the cut has no collection %.64q", key)
	}
	return p, err
}

// DumpStretches reads selected runs of elements from a collection, starting at the given element offset. For example,
// the stretches 3, 5, 2 mean: read 3 elements, skip 5, and read 2. If the key is absent, the result is the zero
// Piece. To read from a snapshot instead, use [Client.DumpAtCut].
func (c *Client) DumpStretches(ctx context.Context, key []byte, offset uint64, stretches ...uint64) (Piece, error) {
	return c.dumpPiece(ctx, &kvpb.DumpRequest{Key: key, Offset: offset, Stretches: stretches})
}

func (c *Client) dumpPiece(ctx context.Context, r *kvpb.DumpRequest) (Piece, error) {
	var got *kvpb.DumpResponse
	err := c.callUnary(ctx, "dump", resumable, func(ctx context.Context, router kvpb.KVClient) (err error) {
		got, err = router.Dump(ctx, r)
		return err
	})
	if err != nil || got.Piece == nil {
		return Piece{}, err
	}
	return pieceOf(got), nil
}
