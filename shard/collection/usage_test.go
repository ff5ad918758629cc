package collection

import (
	"slices"
	"testing"

	"github.com/miruvor/miruvor/shard/internal/past"
)

// skewedList returns a list whose first 400 elements are small.
func skewedList(t *testing.T, large, bytes int) *modelKey {
	k := newModelKey(t)
	k.limits, k.unchecked = &treeLimits, true
	k.run(Op{Code: RPush, Args: slices.Repeat([][]byte{{'x'}}, 400)})
	for range 10 {
		k.run(Op{Code: RPush, Args: slices.Repeat([][]byte{make([]byte, bytes)}, large/10)})
	}
	return k
}

func TestFootprintSamplesAllOfACollection(t *testing.T) {
	for large, bytes := range map[int]int{100: 32_000, 50_000: 250, 200_000: 10} {
		k := skewedList(t, large, bytes)
		size, _ := k.measured()
		if got := int(k.run(Op{Code: Footprint}).Int); got < size*9/10 || got > size*11/10 || k.last.Work > 2*footprintWork {
			t.Errorf("%d elements of %d bytes in all are estimated at %d, with work %d", large, size, got, k.last.Work)
		}
		if got := int(k.run(Op{Code: Footprint, Flags: FootprintThorough}).Int); got != size {
			t.Errorf("%d elements of %d bytes in all are counted as %d", large, size, got)
		}
	}
}

func TestFootprintRepliesAsOlderReplicasDoBelowItsLevel(t *testing.T) {
	k := skewedList(t, 100, 32_000)
	k.stored.Level = past.Repair
	if got := k.run(Op{Code: Footprint, Flags: FootprintThorough}).Int; got != 500 {
		t.Errorf("the estimate is %d", got)
	}
}
