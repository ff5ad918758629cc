package chaos

import "testing"

func TestOnlyANewLossExcusesALostHistory(t *testing.T) {
	before := histories{newestLoss: map[uint64]uint32{1: 0, 2: 3}}
	for name, c := range map[string]struct {
		loss map[uint64]uint32
		lost bool
	}{
		"nothing":             {map[uint64]uint32{1: 0, 2: 3}, false},
		"a loss":              {map[uint64]uint32{1: 2, 2: 3}, true},
		"a split":             {map[uint64]uint32{1: 0, 3: 3, 4: 3}, false},
		"a split with a loss": {map[uint64]uint32{1: 0, 3: 3, 4: 5}, true},
	} {
		now := histories{newestLoss: c.loss, parents: map[uint64]uint64{3: 2, 4: 2}}
		if lost := now.lostSince(before); lost != c.lost {
			t.Errorf("after %s: lost %v", name, lost)
		}
	}
}
