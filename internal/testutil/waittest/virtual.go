package waittest

import (
	"runtime"
	"sync"
	"testing"
	"testing/synctest"
)

// InVirtualTime runs a test in a bubble of [synctest], where the clock advances only while all of the bubble's
// goroutines wait.
//
// Under the race detector, the process is limited to one core during the test. Go 1.26 runs all timers of a bubble in
// one context of the detector, which crashes if two cores use that context at once (https://go.dev/issue/78156). The
// detector finds races on one core too, because it looks for missing synchronization and not for simultaneous
// accesses.
func InVirtualTime(t *testing.T, test func(*testing.T)) {
	t.Helper()
	if raceDetector {
		oneCore.acquire()
		defer oneCore.release()
	}
	synctest.Test(t, test) //nolint:forbidigo // This is the wrapper that all other tests must use.
}

var oneCore coreLimit

// coreLimit keeps GOMAXPROCS at 1 until the last of several parallel tests has released it.
type coreLimit struct {
	mu       sync.Mutex
	holders  int
	previous int
}

func (l *coreLimit) acquire() {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.holders == 0 {
		l.previous = runtime.GOMAXPROCS(1)
	}
	l.holders++
}

func (l *coreLimit) release() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.holders--
	if l.holders == 0 {
		runtime.GOMAXPROCS(l.previous)
	}
}
