package client

import (
	"context"

	"github.com/miruvor/miruvor/proto/kvpb"
)

// CreateHeldCut is [Client.CreateCut] for a continuous backup. The shards record their changes from then on,
// and keep them for some hours, so that [Client.CutChanges] can compare a later cut with this one.
func (c *Client) CreateHeldCut(ctx context.Context) (Cut, error) {
	cut, err := c.createCut(ctx, &kvpb.CreateCutRequest{HoldHistory: true})
	if err == nil && len(cut.Positions) == 0 {
		_ = c.ReleaseCut(ctx, cut.Token) // if this fails, the cut expires by itself
		return Cut{}, failure(nil, kvpb.Reason_REASON_UNIMPLEMENTED, "the router is too old for a continuous backup: upgrade all routers")
	}
	return cut, err
}

// CutChanges returns a page of the records that were written between two cuts from [Client.CreateHeldCut]. The token
// identifies the later cut, and the argument after is a position of the earlier cut. The call needs read permission
// on all keys. It fails with the reason HISTORY_GONE if the changes are no longer known.
func (c *Client) CutChanges(ctx context.Context, token []byte, after *kvpb.CutPosition) (page *kvpb.CutChangesResponse, err error) {
	err = c.callUnary(ctx, "cut_changes", resumable, func(ctx context.Context, router kvpb.KVClient) (err error) {
		page, err = router.CutChanges(ctx, &kvpb.CutChangesRequest{Token: token, After: after})
		return err
	})
	return page, err
}

// DumpAtCut reads a collection as it was at a [Cut], and returns the piece that begins at the given offset. The
// optional argument stretches selects elements: its numbers say alternately how many elements to take and how many to
// skip. Such a selection needs a cut from [Client.CreateHeldCut].
func (c *Client) DumpAtCut(ctx context.Context, token, key []byte, offset uint64, stretches ...uint64) (Piece, error) {
	p, err := c.dumpPiece(ctx, &kvpb.DumpRequest{Key: key, CutToken: token, Offset: offset, Stretches: stretches})
	if err == nil && p.Type == TypeString {
		return Piece{}, failure(nil, kvpb.Reason_REASON_INVALID_ARGUMENT, "the cut has no collection %.64q", key)
	}
	return p, err
}

// DumpStretches is like [Client.DumpAtCut], but reads the current state. It returns the zero piece if the key is
// absent.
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
