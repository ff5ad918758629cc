package script

import (
	"slices"
	"sync"

	"github.com/miruvor/miruvor/internal/budget"
)

// largeRuns admits the runs that hold more than smallRunBytes. A single user cannot take the last place.
//
// The first run is admitted even without memory. So a run only ever waits for another large run to end.
type largeRuns struct {
	memory   *budget.Budget
	runBytes int

	mu     sync.Mutex
	owners []string      // of each run
	freed  chan struct{} // closed when one ends; nil while no run waits
}

// take returns nil if it has admitted a run. Otherwise the caller tries again when the channel is closed.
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
