package rocks

import (
	"math"
	"testing"
)

func TestOpenTablesFollowTheLimitOfTheProcess(t *testing.T) {
	for limit, want := range map[uint64]int{100: 64, 1024: 512, 65536: 32768, math.MaxUint64: 131072} {
		if got := openFilesWithin(limit); got != want {
			t.Errorf("a limit of %d files gives %d open tables, want %d", limit, got, want)
		}
	}
}
