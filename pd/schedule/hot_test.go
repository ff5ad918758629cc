package schedule

import "testing"

// Moving an idle shard off a hot store relieves nothing, and the leaders scheduler moves it back.
func TestIdleShardsStayOnAHotStore(t *testing.T) {
	m := newModel(3, 15)
	settle(t, m)
	m.shards[0].Heat = 5000
	settle(t, m)
	if n := m.planned["hot"]; n > 0 {
		t.Errorf("%d moves for traffic that no move can spread", n)
	}
}
