package load

import "testing"

// The placement driver relies on the 20 s to tell a burst from lasting traffic.
func TestTrafficHasTheRatesOfTheLastTwentySeconds(t *testing.T) {
	s := newScene()
	for range 15 {
		for range 3000 {
			s.serve(7, get("a"), nil)
		}
		s.pass(1)
	}
	if got := s.Traffic(s.now); len(got.Rates) != 1 || !near(float64(got.Rates[7]), 3000, 0.1) || got.RatePerSample < 0.5 {
		t.Errorf("under load: %v", got)
	}
	s.pass(20)
	if got := s.Traffic(s.now); len(got.Rates) > 0 || got.RatePerSample > 0 {
		t.Errorf("after the load: %v", got)
	}
}
