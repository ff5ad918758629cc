// Package heaptest compares the live heap with what a server has charged to its budgets. Only
// tests import it, and they must not run in parallel with others.
package heaptest

import (
	"runtime"
	"sync"
	"testing"
)

// Probe records the most memory that was in use without being charged. Fakes call Sample where the
// server waits for them, which is where memory piles up. It is safe for concurrent use.
type Probe struct {
	charged func() int64
	before  int64

	mu                      sync.Mutex
	visits                  map[string]int
	worstPlace              string
	worstLive, worstCharged int64
}

// Start returns a Probe whose baseline is the present heap. The test's input must already exist, and must stay alive.
func Start(charged func() int64) *Probe {
	return &Probe{charged: charged, before: live(), visits: map[string]int{}}
}

// Sample measures the heap at the first, the 100th and every 100,000th call for a place, because each
// measurement needs a slow garbage collection.
func (p *Probe) Sample(place string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.visits[place]++
	if n := p.visits[place]; n != 1 && n != 100 && n%100_000 != 0 {
		return
	}
	charged := p.charged()
	used := live() - p.before
	if p.worstPlace == "" || excess(used, charged) > excess(p.worstLive, p.worstCharged) {
		p.worstPlace = place
		p.worstLive, p.worstCharged = used, charged
	}
}

// Check fails the test if, at any sample, the uncharged memory exceeded the given number of bytes.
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

// excess returns by how much the memory in use exceeds 1.5 times the charge. The margin covers the spare
// capacity of slices and size classes.
func excess(used, charged int64) int64 { return used - charged*3/2 }

func live() int64 {
	runtime.GC()
	runtime.GC() // a sync.Pool keeps its contents for one more cycle
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return int64(m.HeapAlloc)
}
