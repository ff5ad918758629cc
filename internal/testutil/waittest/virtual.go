package waittest

import (
	"runtime"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

// lingerTime lets idle goroutines end by themselves, such as those that have run a router's scripts. The fake clock
// stops with the test, and any goroutine that is left then counts as leaked.
const lingerTime = 100 * time.Millisecond

// InVirtualTime runs a test with the fake clock of [synctest], which advances only while all of the test's goroutines
// wait. It does not advance while one of them spins, or waits for a socket, a mutex or C code. A test of a memory limit
// needs real time too, because the garbage collector runs outside the test.
//
// Under the race detector, the process is limited to one core during the test. Otherwise the detector can
// crash when two cores run the test's timers at once (https://go.dev/issue/78156). The detector still finds races on
// one core, because it looks for missing synchronization, not for simultaneous accesses.
func InVirtualTime(t *testing.T, test func(*testing.T)) {
	t.Helper()
	if raceDetector {
		oneCore.acquire()
		defer oneCore.release()
	}
	synctest.Test(t, func(t *testing.T) { //nolint:forbidigo // This is the wrapper that all other tests must use.
		t.Cleanup(func() { <-time.After(lingerTime) })
		test(t)
	})
}

var oneCore coreLimit

// coreLimit keeps GOMAXPROCS at 1 while any test needs to run on a single core. Parallel tests share the limit. The
// previous GOMAXPROCS is restored when the last of them ends.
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
