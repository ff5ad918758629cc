package failover

import (
	"slices"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/shard/partition"
)

// The killed store itself may have acknowledged an earlier write.
func TestOnlyWritesStartedAfterTheKillCount(t *testing.T) {
	o := newOutage()
	late := func(d time.Duration) time.Time { return o.began.Add(d) }
	o.acknowledged(1, late(-time.Second), late(time.Second))
	o.gone()
	o.acknowledged(1, late(-time.Second), late(time.Second)) // still of before
	if o.back([]ident.ShardID{1}) {
		t.Error("a write that began before the death was taken for one behind it")
	}
	o.dead = late(2 * time.Millisecond)
	o.acknowledged(1, late(3*time.Millisecond), late(700*time.Millisecond))
	o.acknowledged(1, late(701*time.Millisecond), late(702*time.Millisecond))
	if !o.back([]ident.ShardID{1}) || o.back([]ident.ShardID{1, 2}) {
		t.Error("shard 1 is back and shard 2 is not")
	}
	one := o.end(5, []ident.ShardID{1}, false)
	if one.away[1] != 700*time.Millisecond || one.longest() != 700*time.Millisecond {
		t.Errorf("%+v", one)
	}
}

// Every write that overlaps the stop counts, even if it began earlier.
func TestTheSlowestWriteOfAPlannedStopCounts(t *testing.T) {
	o := newOutage()
	late := func(d time.Duration) time.Time { return o.began.Add(d) }
	o.acknowledged(1, late(-40*time.Millisecond), late(-time.Millisecond)) // over before
	o.acknowledged(1, late(-time.Millisecond), late(20*time.Millisecond))
	o.acknowledged(1, late(20*time.Millisecond), late(25*time.Millisecond))
	o.failed("refused BUSY")
	one := o.end(5, []ident.ShardID{1}, true)
	if one.away[1] != 21*time.Millisecond || one.failures() != 1 {
		t.Errorf("%+v", one)
	}
}

func TestTheStoreWithTheMostLeadersIsChosen(t *testing.T) {
	store, led := busiest(map[ident.ShardID]known{1: {leader: 1}, 2: {leader: 3}, 3: {leader: 3}, 4: {leader: 2}})
	if store != 3 || !slices.Equal(led, []ident.ShardID{2, 3}) {
		t.Errorf("store %v with %v", store, led)
	}
}

func TestAKeyIsFoundForEachShard(t *testing.T) {
	for _, r := range partition.Even(64) {
		if !r.Contains(partition.Of(keyOf(r))) {
			t.Errorf("%v: %s", r, keyOf(r))
		}
	}
}

func TestPercentilesOfSmallSamples(t *testing.T) {
	few := []time.Duration{1, 2, 3, 4}
	for share, want := range map[float64]time.Duration{0: 1, 0.25: 1, 0.5: 2, 0.99: 4, 1: 4} {
		if got := at(few, share); got != want {
			t.Errorf("%v of %v: %v, want %v", share, few, got, want)
		}
	}
	if at(nil, 0.5) != 0 {
		t.Error("nothing has a median")
	}
}
