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
