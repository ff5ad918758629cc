package script

import (
	"slices"
	"sync"

	"github.com/miruvor/miruvor/internal/budget"
)

// largeRuns limits how many runs may hold more than smallRunBytes at a time. A single user cannot take all of the
// places.
//
// If no large run is in progress, a run is admitted even if the memory budget is used up. A waiting run therefore
// always has another large run whose end will wake it.
type largeRuns struct {
	memory   *budget.Budget
	runBytes int

	mu     sync.Mutex
	owners []string      // the user of each large run in progress
	freed  chan struct{} // closed when a large run ends; nil while no run waits
}

// take tries to admit a large run, and returns nil if it has succeeded. Otherwise it returns a channel, and the
// caller tries again when that channel is closed.
func (l *largeRuns) take(owner string) <-chan struct{} {
	l.mu.Lock()
	defer l.mu.Unlock()
	last := len(l.owners) == maxLargeRuns-1
	hasAll := owner != "" && !slices.ContainsFunc(l.owners, func(other string) bool { return other != owner })
	if len(l.owners) < maxLargeRuns && (!last || !hasAll) && l.charge() {
		l.owners = append(l.owners, owner)
		return nil
	}
	if l.freed == nil {
		l.freed = make(chan struct{})
	}
	return l.freed
}

func (l *largeRuns) charge() bool {
	if l.memory.TryAcquire(l.runBytes) {
		return true
	}
	if len(l.owners) > 0 {
		return false
	}
	l.memory.ForceAcquire(l.runBytes)
	return true
}

func (l *largeRuns) release(owner string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	i := slices.Index(l.owners, owner)
	l.owners = slices.Delete(l.owners, i, i+1)
	l.memory.Release(l.runBytes)
	if l.freed != nil {
		close(l.freed)
		l.freed = nil
	}
}
