package verdict

import (
	"fmt"
	"sync"
)

// Claim is what a holder of a mutex knows.
type Claim interface {
	Fence() uint64
	// Err is nil while the holder may work.
	Err() error
}

// Lock checks the grants of one mutex, whose holders share a process. No two claims may be valid at once, and each
// claim must have a higher fencing number than the previous claim. The zero value is ready, and safe for concurrent
// use.
type Lock struct {
	mu        sync.Mutex
	last      Claim
	grants    int
	violation error
}

// Grant records and checks a new claim. It ignores a claim that has already ended, because the next claim may
// have been recorded first.
func (l *Lock) Grant(c Claim) {
	l.mu.Lock()
	defer l.mu.Unlock()
	// Check the earlier claim first. An ended claim never becomes valid again. So if both calls of Err return nil,
	// both claims were valid at the time of the first call.
	lastValid := l.last != nil && l.last.Err() == nil
	if l.violation != nil || c.Err() != nil {
		return
	}
	switch {
	case lastValid:
		l.violation = fmt.Errorf("the claim with the fencing number %d began before the holder of %d was told", c.Fence(), l.last.Fence())
	case l.last != nil && c.Fence() <= l.last.Fence():
		l.violation = fmt.Errorf("the fencing number %d follows %d", c.Fence(), l.last.Fence())
	}
	l.last = c
	l.grants++
}

// Grants counts the claims that were checked.
func (l *Lock) Grants() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.grants
}

// Violation returns the first grant that broke a guarantee, or nil.
func (l *Lock) Violation() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.violation
}
