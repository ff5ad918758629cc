package scan

import (
	"context"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/tenant/guard"
	"github.com/miruvor/miruvor/router/routing/cut"
	"github.com/miruvor/miruvor/router/routing/parts"
)

// SendCut is like Send, but reads from a cut (B4). It must be called from the function that is passed to Admit.
func (s *Scanner) SendCut(ctx context.Context, c *cut.Cut, r *kvpb.ScanRequest, send func(*kvpb.ScanResponse) error) error {
	if r.WithSizes {
		return kvpb.Errorf(kvpb.Reason_REASON_INVALID_ARGUMENT, "a scan of a cut or snapshot has no sizes: scan the current keys")
	}
	return s.mergeFrom(ctx, s.pinsOf(c), r, func(m *merge) error { return sendRecords(m, r, send) })
}

// pinsOf returns the functions with which a scan reads from a cut. Each shard's part of the cut is called a pin.
// Requests go to the store that holds the pin.
func (s *Scanner) pinsOf(c *cut.Cut) source {
	pins := make(map[ident.ShardID]cut.Pin, len(c.Pins))
	for _, p := range c.Pins {
		pins[p.Shard] = p
	}
	fetch := func(ctx context.Context, from parts.Piece, page *kvpb.ScanPageRequest, respond func(*kvpb.Response)) {
		guard.From(ctx).Pace(ctx)
		p := pins[from.Pin.Shard]
		s.calls.Dispatcher.StartAtStore(ctx, p.Store, p.Shard, c.Page(p, page), s.calls.StepDeadline(ctx), func(r *kvpb.Response) {
			if page := r.GetPinPage(); page != nil {
				r.Answer = &kvpb.Response_ScanPage{ScanPage: page}
			}
			respond(r)
		})
	}
	return source{divide: c.Pieces, fetch: fetch}
}
