package kv

import (
	"context"
	"time"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/api/calls"
	"github.com/miruvor/miruvor/router/internal/tenant/guard"
)

// ReadSnapshot takes a snapshot of a range of full keys within one shard, for a call that another listener has admitted. It
// keeps the snapshot while "read" runs, whose argument answers a ScanPage from it.
func (s *Service) ReadSnapshot(ctx context.Context, start, end []byte, read func(calls.Do) error) error {
	snapshot, _, d := s.describeSnapshot(calls.Call{Caller: guard.From(ctx)}, []*kvpb.SnapshotRange{{Start: start, End: end}})
	if d != nil {
		return kvpb.Error(d)
	}
	c, err := s.takeSnapshot(ctx, snapshot, s.calls.StepDeadline(ctx))
	if err != nil {
		return err
	}
	done := make(chan struct{})
	go s.renewUntil(c, done)
	defer func() {
		close(done)
		s.awaitSteps(c.Releases(time.Now().Add(s.calls.DefaultTimeout)))
	}()
	pin := c.PinOf(start)
	return read(func(ctx context.Context, r *kvpb.Request) (*kvpb.Response, error) {
		responses := make(chan *kvpb.Response, 1)
		s.calls.Dispatcher.StartAtStore(ctx, pin.Store, pin.Shard, c.Page(pin, r.GetScanPage()), s.calls.StepDeadline(ctx), func(r *kvpb.Response) {
			if page := r.GetPinPage(); page != nil {
				r.Answer = &kvpb.Response_ScanPage{ScanPage: page}
			}
			responses <- r
		})
		return calls.AwaitResponse(ctx, responses)
	})
}
