package resp

import "github.com/miruvor/miruvor/shard/partition"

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

// Queued counts the scripts that wait for a key's tag.
func (s *Server) Queued(key string) int { return s.runner.Queued(partition.Of([]byte(key))) }

// Commits counts the commits of scripts.
func (s *Server) Commits() int64 { return s.runner.Commits.Load() }
