package verdict

import (
	"fmt"
	"sync"
)

// Claim is a held mutex, as its holder sees it: the fencing number, and whether the mutex is still held.
type Claim interface {
	Fence() uint64
	// Err returns nil as long as the mutex is still held.
	Err() error
}

// Lock checks that a distributed mutex never has two holders at once, and that each holder gets a higher fencing
// number than the previous one. All holders must run in this process. The zero value is ready, and safe for
// concurrent use.
type Lock struct {
	mu        sync.Mutex
	last      Claim
	grants    int
	violation error
}

// Grant records that a client has acquired the mutex. It checks that the previous holder has lost the mutex, and that
// the fencing number has risen.
//
// Grant does nothing if the client no longer holds the mutex. The next holder may already be recorded by then, so the
// checks could raise a false alarm.
func (l *Lock) Grant(c Claim) {
	l.mu.Lock()
	defer l.mu.Unlock()
	// Ask the previous holder and then the new holder whether they still have the mutex. The order matters: the new
	// holder's yes also covers the earlier moment at which the previous holder answered. So if both say yes, they
	// have really held the mutex at the same time.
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

// Grants returns how many acquisitions of the mutex have been checked.
func (l *Lock) Grants() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.grants
}

// Violation returns an error if two clients have held the mutex at once, or if a fencing number did not rise. The
// error describes the first such case.
func (l *Lock) Violation() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.violation
}
