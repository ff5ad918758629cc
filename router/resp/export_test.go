package resp

import "github.com/miruvor/miruvor/router/tracking"

// Counting is how many wait for a walk over all keys that has not begun.
func (s *Server) Counting() int {
	s.keyCounter.mu.Lock()
	defer s.keyCounter.mu.Unlock()
	if s.keyCounter.next == nil {
		return 0
	}
	return s.keyCounter.next.waiters
}

// Held is how much is held of large commands and answers.
func (s *Server) Held() int64 { return s.budget.Used() }

// Jobs counts the scripts that wait or run.
func (s *Server) Jobs() int { return int(s.runner.Jobs()) }

// Oversized counts the commands that were too large to be atomic.
func (s *Server) Oversized() int { return int(s.stats.oversized.Load()) }

// Commits counts the commits of scripts.
func (s *Server) Commits() int64 { return s.runner.Commits.Load() }

const (
	MaxCommandBytes = maxCommandBytes
	ArgOverhead     = argOverhead
)

// Charged is the use of both budgets.
func (s *Server) Charged() int64 { return s.budget.Used() + s.buffers.Used() }

// TakeBuffers leaves connections nothing to borrow.
func (s *Server) TakeBuffers() (release func()) {
	s.buffers.ForceAcquire(int(s.buffers.Max))
	return func() { s.buffers.Release(int(s.buffers.Max)) }
}

// CommandNames lists the rows of the table that can run.
func CommandNames() (names []string) {
	for _, cmd := range newTable().byName {
		if len(cmd.subs) == 0 || cmd.local != nil {
			names = append(names, cmd.name)
		}
		for _, sub := range cmd.subs {
			names = append(names, sub.name)
		}
	}
	return names
}

// Tracked describes the tracking table.
func (s *Server) Tracked() tracking.Stats { return s.tracking.Stats() }
