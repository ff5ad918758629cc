package guard

import "testing"

func TestAJobThatStopsEvictionReservesAllItsGrowthWithoutWaiting(t *testing.T) {
	full := &cacheGate{counted: make(chan struct{})}
	full.strings.lengths = map[uint64]uint64{}
	growth := &Growth{keys: 1, bytes: 10, offsets: map[uint64]uint64{1: 4000}}
	if r, ok := full.reserve(growth, 1, true, &Wait{StopsEviction: true}); !ok || r.growth != (amount{1, 4010}) {
		t.Errorf("the job has reserved %+v, %t", r.growth, ok)
	}
}
