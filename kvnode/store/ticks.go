package store

import (
	"context"
	"time"
)

// tickLoop calls s.tick at intervals of TickEvery. All ticks of a running store come from this loop.
func (s *Store) tickLoop(ctx context.Context) {
	// Use a Timer, not a Ticker. After a late tick, a Ticker would fire again in less than TickEvery. Read leases
	// rely on ticks being at least that far apart.
	t := time.NewTimer(s.config.TickEvery)
	defer t.Stop()
	for suspended := s.config.Suspended(); ; {
		select {
		case <-ctx.Done():
			return
		case <-t.C:
			if total := s.config.Suspended(); total == suspended {
				s.tick()
			} else {
				suspended = total
			}
			t.Reset(s.config.TickEvery)
		}
	}
}

func (s *Store) tick() {
	s.readers.spare.tick(s.readers.jobs)
	s.spiller.tick()
	s.activity.tick()
	if s.config.Stalled() {
		s.stalledTicks.Add(1)
	} else {
		s.stalledTicks.Store(0)
	}
	s.replies.expire(s.config.Raft.Elapsed())
	for _, w := range s.workers {
		w.inbox.tick()
	}
}
