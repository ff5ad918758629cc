package script

import (
	"slices"
	"sync"
)

// largeRuns admits the runs that hold more than smallRunBytes. One user leaves a place to the others.
type largeRuns struct {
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
	if len(l.owners) < maxLargeRuns && (!last || !hasAll) {
		l.owners = append(l.owners, owner)
		return nil
	}
	if l.freed == nil {
		l.freed = make(chan struct{})
	}
	return l.freed
}

func (l *largeRuns) release(owner string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	i := slices.Index(l.owners, owner)
	l.owners = slices.Delete(l.owners, i, i+1)
	if l.freed != nil {
		close(l.freed)
		l.freed = nil
	}
}
