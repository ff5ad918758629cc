package schedule

import (
	"testing"

	"github.com/miruvor/miruvor/internal/fitness"
)

func TestLeadersReturnToAStoreOnlyAfterItHasCaughtUp(t *testing.T) {
	m := newModel(4, 64)
	settle(t, m)
	m.store(3).Conditions |= fitness.Backlog
	m.kill(3)
	for second := range 60 {
		if second == 10 {
			m.revive(3)
		}
		m.tick()
		for _, op := range m.controller.Running() {
			if op.To.Leader == 3 && op.From.Leader != 3 {
				t.Fatalf("a store with a backlog is to lead: %v", op.Why)
			}
		}
	}
	if within(m.leaders(), 1) {
		t.Fatalf("the leaders are even too early: %v", m.leaders())
	}
	m.store(3).Conditions &^= fitness.Backlog
	settle(t, m)
	if !within(m.leaders(), 1) {
		t.Errorf("the leaders stay uneven: %v", m.leaders())
	}
}
