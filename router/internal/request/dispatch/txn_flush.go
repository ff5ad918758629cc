package dispatch

import (
	"context"
	"time"

	"github.com/miruvor/miruvor/internal/keyspace"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/tenant/guard"
)

// Flush deletes all keys of the ranges at one moment (X62). It checks no permissions. The deadline is that for the commit.
func (d *Dispatcher) Flush(ctx context.Context, ranges []keyspace.Range, deadline time.Time) *kvpb.ErrorDetail {
	if _, refusal := d.Routes(); refusal != nil {
		return refusal
	}
	flush, done := d.coordinator.BeginFlush(ranges, deadline), make(chan struct{})
	d.startRun(&run{ctx: guard.Trusted(ctx), machine: flush, done: func() { close(done) }})
	select {
	case <-done:
		return flush.Err()
	case <-ctx.Done():
		return kvpb.Detail(kvpb.Reason_REASON_DEADLINE_PASSED, "the router is stopping; the flush deletes all keys or none: read a key to find out")
	}
}
