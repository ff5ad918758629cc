package resp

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

// Commits counts the commits of scripts.
func (s *Server) Commits() int64 { return s.runner.Commits.Load() }
