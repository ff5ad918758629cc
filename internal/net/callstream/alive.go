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

// alive runs the health check, if there is one.
func (s *Stream) alive(ctx context.Context) error {
	if s.config.Alive == nil {
		return nil
	}
	return probe(ctx, s.config.Alive)
}

func probe(ctx context.Context, alive func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(ctx, aliveTimeout)
	defer cancel()
	return alive(ctx)
}

// WatchHealth checks the server's health while calls wait and nothing is received. It returns
// ErrStill when a check fails, or the error of ctx.
func WatchHealth(ctx context.Context, alive func(context.Context) error, received *atomic.Bool, waits func() bool) error {
	tick := time.NewTicker(probeAfter)
	defer tick.Stop()
	for {
		select {
		case <-tick.C:
		case <-ctx.Done():
			return ctx.Err()
		}
		if received.Swap(false) || !waits() {
			continue
		}
		if err := probe(ctx, alive); err != nil {
			return fmt.Errorf("%w: %w", ErrStill, plain(err))
		}
	}
}
