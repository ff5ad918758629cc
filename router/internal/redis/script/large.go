package script

import (
	"slices"
	"sync"

	"github.com/miruvor/miruvor/internal/budget"
)

// largeRuns limits how many running scripts may each hold more than smallRunBytes of memory. Such a script is called
// a large run. No single user may have all the large runs.
//
// A script that cannot become a large run waits until another large run ends. If none is in progress, nothing would
// wake the script. So the first large run is always admitted, even if the memory budget is used up.
type largeRuns struct {
	memory   *budget.Budget
	runBytes int

	mu     sync.Mutex
	owners []string      // the user of each running script that may hold more than smallRunBytes
	freed  chan struct{} // closed when a script that holds much memory ends; nil while no script waits for that
}

// take asks whether a script may grow beyond smallRunBytes of memory. A nil result means yes. Otherwise the caller
// should wait until the returned channel is closed, and ask again.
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
