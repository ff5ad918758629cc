package store

import (
	"context"
	"time"
)

// tickLoop is the store's only source of time.
func (s *Store) tickLoop(ctx context.Context) {
	// Not a Ticker: of two ticks in a row the first may come late, and then they
	// are closer than leases allow for.
	t := time.NewTimer(s.config.TickEvery)
	defer t.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-t.C:
			s.tick()
			t.Reset(s.config.TickEvery)
		}
	}
}

func (s *Store) tick() {
	if s.config.Stalled() {
		s.stalledTicks.Add(1)
	} else {
		s.stalledTicks.Store(0)
	}
	for _, w := range s.workers {
		w.inbox.tick()
	}
}
