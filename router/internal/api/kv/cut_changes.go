package kv

import (
	"context"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/api/calls"
	"github.com/miruvor/miruvor/router/routing/cut"
	"github.com/miruvor/miruvor/shard/partition"
)

var cutChanges = calls.Row[*kvpb.CutChangesRequest]{
	Action: "cut_changes", Scope: calls.WholeCluster,
	Cost: func(r *kvpb.CutChangesRequest) calls.Cost { return calls.Cost{Bytes: r.SizeVT(), Action: "scan"} },
}

// CutChanges returns a page of the records that have changed between two cuts (B9). r.Token identifies the newer cut.
// r.After says which shard to read, and from which position. The page may contain any key, so the caller needs read
// permission on all keys.
func (s *Service) CutChanges(ctx context.Context, r *kvpb.CutChangesRequest) (*kvpb.CutChangesResponse, error) {
	call, d := cutChanges.Admit(ctx, s.calls, r)
	if d != nil {
		return nil, kvpb.Error(d)
	}
	if r.After.GetRange() == nil || r.After.Position == nil {
		return nil, kvpb.Errorf(kvpb.Reason_REASON_INVALID_ARGUMENT, "the position is missing: pass one of an earlier cut with hold_history")
	}
	c, d := s.parseCut(r.Token)
	if d != nil {
		return nil, kvpb.Error(d)
	}
	pin := c.PinAt(partition.Hash(r.After.Range.First))
	response, err := s.readPin(call.Context, c, pin, c.Changes(pin, r.After))
	if err != nil {
		return nil, err
	}
	return cut.ChangesOf(response.GetPinPage()), nil
}

// readPin sends a read to the store that holds a pin. The read runs with the caller's permissions.
func (s *Service) readPin(ctx context.Context, c *cut.Cut, pin cut.Pin, read *kvpb.Request) (*kvpb.Response, error) {
	responses := make(chan *kvpb.Response, 1)
	s.calls.Dispatcher.StartAtStore(ctx, pin.Store, pin.Shard, read, s.calls.Deadline(ctx), func(r *kvpb.Response) { responses <- r })
	response, err := calls.AwaitResponse(ctx, responses)
	// Extend the lifetime of c. Do so only after a successful read, which proves that c exists and that the caller may
	// use it.
	if err == nil {
		s.renewIfDue(c)
	}
	return response, err
}
