package callstream

import "testing"

func TestGatheringLastsWhileCallsArrive(t *testing.T) {
	for _, c := range []struct {
		name     string
		arrivals int // yields that bring a call
		yields   int
	}{
		{"a lone call", 0, 1},
		{"a burst", 2, 3},
		{"an endless flow", 1000, maxYields},
	} {
		looks := 0
		Gather(func() int {
			looks++
			return min(looks, 1+c.arrivals)
		})
		if yields := looks - 1; yields != c.yields {
			t.Errorf("%s: %d yields, want %d", c.name, yields, c.yields)
		}
	}
}
