package client

import (
	"context"

	"github.com/miruvor/miruvor/proto/kvpb"
)

// CreateHeldCut takes a consistent snapshot for incremental backups. Unlike [Client.CreateCut], it also makes the
// shards keep a history of the writes that follow, for some hours. [Client.CutChanges] uses that history to list what
// changed between two snapshots.
func (c *Client) CreateHeldCut(ctx context.Context) (Cut, error) {
	return c.createCut(ctx, &kvpb.CreateCutRequest{HoldHistory: true})
}

// CutChanges returns a page of the records that were written to one shard between two cuts (consistent snapshots).
// Both cuts must come from [Client.CreateHeldCut]. The token identifies the later cut.
//
// For the first page, set "after" to the shard's entry in [Cut.Positions] of the earlier cut. For each further page,
// pass the position at which the previous page ended.
//
// The call needs read permission on all keys. It fails with HISTORY_GONE if the shard no longer has the changes.
func (c *Client) CutChanges(ctx context.Context, token []byte, after *kvpb.CutPosition) (page *kvpb.CutChangesResponse, err error) {
	err = c.callUnary(ctx, "cut_changes", resumable, func(ctx context.Context, router kvpb.KVClient) (err error) {
		page, err = router.CutChanges(ctx, &kvpb.CutChangesRequest{Token: token, After: after})
		return err
	})
	return page, err
}

// DumpAtCut reads elements of a collection, starting at the given offset. It reads from the [Cut] (a consistent
// snapshot) that the token identifies.
//
// The optional stretches are counts of elements to read and to skip, in turn. For example, (3, 5, 2) reads 3
// elements, skips 5, and reads 2. Stretches need a cut from [Client.CreateHeldCut].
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
