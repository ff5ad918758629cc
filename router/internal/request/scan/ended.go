package scan

import (
	"slices"
	"sync"
	"time"

	"github.com/miruvor/miruvor/router/routing/cut"
)

// EndedScans holds the states of the last scans that have succeeded or were canceled (B51). Most are no longer needed.
// But a broken connection cancels a call too, and can lose records that the router has sent. The client then continues
// at any router. So a state is left to expire, unless later ones displace it.
type EndedScans struct {
	mu    sync.Mutex
	scans []endedScan // oldest first
}

type endedScan struct {
	state *cut.Cut
	at    time.Time
}

// Add returns the states to release.
func (e *EndedScans) Add(state *cut.Cut, now time.Time) []*cut.Cut {
	e.mu.Lock()
	e.scans = append(e.scans, endedScan{state, now})
	e.mu.Unlock()
	return e.Trim(maxEndedScans, now)
}

// Trim leaves at most that many states, and returns those to release.
func (e *EndedScans) Trim(most int, now time.Time) (displaced []*cut.Cut) {
	e.mu.Lock()
	defer e.mu.Unlock()
	for ; len(e.scans) > most; e.scans = slices.Delete(e.scans, 0, 1) {
		if oldest := e.scans[0]; now.Sub(oldest.at) < stateIdle {
			displaced = append(displaced, oldest.state)
		}
	}
	return displaced
}

// Remove forgets a state in which a client has continued.
func (e *EndedScans) Remove(state *cut.Cut) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.scans = slices.DeleteFunc(e.scans, func(ended endedScan) bool { return ended.state.ID == state.ID })
}
