package resp

import "time"

// Blocked counts the clients whose first try has found nothing.
func (s *Server) Blocked() int { return int(s.waits.blocked.Load()) }

// AwaitedKeys counts the keys that have waiters.
func (s *Server) AwaitedKeys() int { return int(s.waits.countKeys()) }

// AbandonedPops counts the pops for clients that had left.
func (s *Server) AbandonedPops() int { return int(s.waits.abandoned.Load()) }

// EmptyTries counts the tries after the first that found nothing.
func (s *Server) EmptyTries() int64 { return s.waits.emptyTries.Load() }

// BytesOut counts what was sent to clients.
func (s *Server) BytesOut() int64 { return s.stats.bytesOut.Load() }

// Turns counts the queues in which a waiter is about to try, or tries.
func (s *Server) Turns() (n int) {
	s.waits.mu.Lock()
	defer s.waits.mu.Unlock()
	for _, k := range s.waits.keys {
		for _, q := range k.queues {
			if q.wakeup != nil {
				n++
			}
		}
	}
	return n
}

// HungUp counts the connections whose client is known to have left.
func (s *Server) HungUp() (n int) {
	for _, c := range s.list() {
		if c.clientCtx.Err() != nil {
			n++
		}
	}
	return n
}

// Unblocking counts the calls of CLIENT UNBLOCK that wait for a try.
func (s *Server) Unblocking() (n int) {
	for _, c := range s.list() {
		if b := c.blocked.Load(); b != nil {
			n += len(b.unblock)
		}
	}
	return n
}

// SlowTimes lists the durations in the slow log.
func (s *Server) SlowTimes() (times []time.Duration) {
	for _, e := range s.slow.list() {
		times = append(times, e.took)
	}
	return times
}
