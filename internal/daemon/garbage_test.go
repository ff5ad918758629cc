package daemon

import (
	"runtime"
	"runtime/debug"
	"testing"
	"time"
)

const headroomBytes = 32 << 20

func TestASmallHeapGetsHeadroom(t *testing.T) {
	for alive, percent := range map[uint64]int{
		0: 800, 4 << 20: 800, 16 << 20: 200, 32 << 20: 100, 1 << 30: 100,
	} {
		if got := percentFor(headroomBytes, alive); got != percent {
			t.Errorf("%d bytes alive: GOGC=%d, want %d", alive, got, percent)
		}
	}
}

// The finalizer must be set again after every collection.
func TestGCIsRetunedAfterEachCollection(t *testing.T) {
	t.Setenv("GOGC", "")
	defer debug.SetGCPercent(debug.SetGCPercent(defaultPercent))
	startPacer(headroomBytes)
	ballast := make([]byte, 2*headroomBytes)
	collectUntil(t, func(percent int) bool { return percent == defaultPercent })
	runtime.KeepAlive(ballast) // from here on it is garbage
	collectUntil(t, func(percent int) bool { return percent > 2*defaultPercent })
}

// collectUntil collects until the percentage is as it should be.
func collectUntil(t *testing.T, right func(percent int) bool) {
	t.Helper()
	for deadline := time.Now().Add(10 * time.Second); time.Now().Before(deadline); {
		runtime.GC()
		runtime.Gosched() // finalizers run beside
		percent := debug.SetGCPercent(defaultPercent)
		debug.SetGCPercent(percent)
		if right(percent) {
			return
		}
	}
	t.Fatal("collections no longer adjust the percentage")
}
