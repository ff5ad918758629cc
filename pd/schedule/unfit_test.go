package schedule

import (
	"testing"

	"github.com/miruvor/miruvor/internal/fitness"
)

func TestAStoreWithABrokenLogLeadsNothing(t *testing.T) {
	m := newModel(3, 12)
	settle(t, m)
	m.store(2).Conditions |= fitness.LogMissing
	if settle(t, m); m.leaders()[1] != 0 {
		t.Errorf("leaders %v", m.leaders())
	}
}

func TestStoresThatAreLowOnDiskLeadOnlyIfTheMajorityNeedsThem(t *testing.T) {
	m := newModel(3, 12)
	settle(t, m)
	m.store(1).DiskLow = true
	if settle(t, m); m.leaders()[0] != 0 {
		t.Errorf("store 1 is low: leaders %v", m.leaders())
	}
	m.store(2).DiskLow = true
	if settle(t, m); m.leaders()[2] != 0 {
		t.Errorf("stores 1 and 2 are low: leaders %v", m.leaders())
	}
	m.store(1).DiskLow, m.store(2).DiskLow = false, false
	if settle(t, m); !within(m.leaders(), 1) {
		t.Errorf("none is low: leaders %v", m.leaders())
	}
}
