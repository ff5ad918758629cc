package callstream

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"
)

// ErrStill means that the server failed a health check.
var ErrStill = errors.New("the server is unresponsive")

// Probe runs the given health check with a time limit of aliveTimeout.
func Probe(ctx context.Context, alive func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(ctx, aliveTimeout)
	defer cancel()
	return alive(ctx)
}

// WatchHealth detects an unresponsive server. If calls are waiting and the server stays silent for the duration
// probeAfter, WatchHealth runs the given health check. It returns ErrStill when a check fails, or the context's error
// when ctx ends.
func WatchHealth(ctx context.Context, alive func(context.Context) error, received *atomic.Bool, waits func() bool) error {
	tick := time.NewTicker(probeAfter / probeTicks)
	defer tick.Stop()
	silentTicks := 0
	for {
		select {
		case <-tick.C:
		case <-ctx.Done():
			return ctx.Err()
		}
		silentTicks++
		if received.Swap(false) {
			silentTicks = 0
		}
		if silentTicks < probeTicks || !waits() {
			continue
		}
		silentTicks = 0
		if err := Probe(ctx, alive); err != nil {
			return fmt.Errorf("%w: %w", ErrStill, plain(err))
		}
	}
}
