package resp

// Counting is how many wait for a walk over all keys that has not begun.
func (s *Server) Counting() int {
	s.tally.mu.Lock()
	defer s.tally.mu.Unlock()
	if s.tally.next == nil {
		return 0
	}
	return s.tally.next.asked
}

// Held is how much is held of large commands and answers.
func (s *Server) Held() int64 { return s.budget.Used() }
