package schedule

import (
	"testing"
	"time"
)

// atRestWithData returns six stores with nine replicas of 20 MiB each.
func atRestWithData(t *testing.T) *model {
	m := newModel(6, 0).bootstrap(18, 20<<20)
	settle(t, m)
	clear(m.planned)
	return m
}

// deleteShardByShard empties each shard in so many seconds.
func (m *model) deleteShardByShard(seconds int) {
	// The order is the worst: the shards of one store come first.
	for _, ofFirst := range []bool{true, false} {
		for _, sh := range m.shards {
			if (sh.Peer(1) != nil) != ofFirst {
				continue
			}
			for left := uint64(seconds); left > 0; left-- {
				sh.Bytes -= sh.Bytes / left
				m.tick()
			}
		}
	}
}

func TestADeletionMovesNoReplica(t *testing.T) {
	for _, seconds := range []int{1, 10, 150} {
		m := atRestWithData(t)
		m.deleteShardByShard(seconds)
		note, _ := WhyStore(m.input(m.paint()), 1)
		expectRemark(t, note.String(), "as in a deletion")
		m.runFor(2 * shrinkWindow)
		if n := m.planned[balanceScheduler]; n > 0 {
			t.Errorf("with %d s for each shard, %d replicas have moved", seconds, n)
		}
	}
}

func TestANewStoreGetsItsShareDuringADeletion(t *testing.T) {
	m := atRestWithData(t)
	m.shards[0].Bytes /= 2
	m.join(nil)
	m.runFor(time.Minute)
	if r := m.replicas(); !m.shrinking || r[6] < 7 {
		t.Errorf("the replicas are %v", r)
	}
}

func TestUnevenSizesAreBalancedAfterADeletionAndDespiteEndlessOnes(t *testing.T) {
	for wait, churns := range map[time.Duration]bool{shrinkWindow: false, maxShrinkage: true} {
		m := atRestWithData(t)
		for _, sh := range m.shards {
			if sh.Peer(1) != nil {
				sh.Bytes = 0
			}
		}
		began := m.now
		for m.planned[balanceScheduler] == 0 && m.now.Sub(began) < 2*wait {
			if churns {
				m.shards[0].Bytes = uint64(m.now.Unix()%2) << 20
			}
			m.tick()
		}
		if took := m.now.Sub(began); took < wait || took > wait+time.Minute {
			t.Errorf("the first move came after %v, want %v", took, wait)
		}
	}
}
