// Package heaptest checks that a server accounts for the memory that it uses. It compares the live heap with the
// bytes that the server has counted against its memory limits.
//
// Only tests import the package. Such a test must not use t.Parallel, because all tests share the heap.
package heaptest

import (
	"runtime"
	"sync"
	"testing"
)

// Probe detects memory that a server uses but does not count against its limits. It compares the heap with the
// server's own count, and remembers the largest gap. It is safe for concurrent use.
//
// A test should call Sample from inside its fake backends. Memory piles up while the server waits for a backend.
type Probe struct {
	charged func() int64
	before  int64

	mu                      sync.Mutex
	visits                  map[string]int
	worstPlace              string
	worstLive, worstCharged int64
}

// Start returns a Probe that measures how much the heap grows from now on. The function "charged" must return the
// bytes that the tested server has counted against its memory limits. Allocate the test's input before Start and keep
// it alive, or it will distort the measurement.
func Start(charged func() int64) *Probe {
	_, atMost := live()
	return &Probe{charged: charged, before: atMost, visits: map[string]int{}}
}

// Sample measures the heap. The argument names the call site. A measurement is slow, because it needs a garbage
// collection. So for each call site, only the first call, the 100th and every 100,000th take a measurement.
func (p *Probe) Sample(place string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.visits[place]++
	if n := p.visits[place]; n != 1 && n != 100 && n%100_000 != 0 {
		return
	}
	charged := p.charged()
	atLeast, _ := live()
	used := atLeast - p.before
	if p.worstPlace == "" || excess(used, charged) > excess(p.worstLive, p.worstCharged) {
		p.worstPlace = place
		p.worstLive, p.worstCharged = used, charged
	}
}

// Check fails the test if any sample found too much heap in use. The limit is 1.5 times the bytes that the server had
// accounted for, plus the given allowance.
func (p *Probe) Check(t testing.TB, allowance int64) {
	t.Helper()
	p.mu.Lock()
	defer p.mu.Unlock()
	switch {
	case p.worstPlace == "":
		t.Error("the heap was never sampled")
	case excess(p.worstLive, p.worstCharged) > allowance:
		t.Errorf("%s: %d KiB are in use, and %d KiB are charged", p.worstPlace, p.worstLive>>10, p.worstCharged>>10)
	}
}

// excess returns how many bytes of heap a server has failed to account for. The arguments are the heap in use, and
// the bytes that the server has counted. The heap may be 1.5 times that count, because slices have spare capacity and
// the allocator rounds sizes up.
func excess(used, charged int64) int64 { return used - charged*3/2 }

// live returns a lower and an upper bound for the bytes of heap in use.
//
// The bounds differ if other goroutines allocate meanwhile, for example to retry requests. Whatever is allocated
// during a garbage collection survives it, even if it is garbage. On a busy machine that can be megabytes.
func live() (atLeast, atMost int64) {
	var before, after runtime.MemStats
	runtime.GC()
	runtime.ReadMemStats(&before)
	runtime.GC() // collect twice, because the contents of a sync.Pool survive one collection
	runtime.ReadMemStats(&after)
	return int64(after.HeapAlloc) - int64(after.TotalAlloc-before.TotalAlloc), int64(after.HeapAlloc)
}
