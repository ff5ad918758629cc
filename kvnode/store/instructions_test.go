package store

import "testing"

func TestInstructionsOfADeposedDriverAreIgnored(t *testing.T) {
	s := &Store{}
	for _, c := range []struct {
		term  uint64
		heeds bool
	}{{7, true}, {7, true}, {9, true}, {7, false}, {9, true}, {8, false}} {
		if got := s.AcceptsTerm(c.term); got != c.heeds {
			t.Errorf("term %d after %d: heeds %v", c.term, s.driverTerm, got)
		}
	}
}
