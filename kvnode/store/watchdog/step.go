package watchdog

import "sync/atomic"

// Step shows the watchdog whether a loop makes progress. Marking a step reads no clock, so it is cheap.
type Step struct {
	// number is odd during a step, and differs for each step.
	number atomic.Uint64
	// ageChecks is the number of watchdog checks for which the current step has lasted.
	ageChecks atomic.Int64
}

// Begin starts a step. It also ends the previous step, if that is still running.
func (s *Step) Begin() { s.number.Store((s.number.Load() + 2) | 1) }

// Advance shows progress within a long step. The receiver may be nil.
func (s *Step) Advance() {
	if s != nil {
		s.number.Add(2)
	}
}

// End marks the loop as idle.
func (s *Step) End() { s.number.Store(s.number.Load() &^ 1) }

// Hangs reports whether the present step has taken so long that the disk counts as hung. Any goroutine may call it.
func (s *Step) Hangs() bool { return s.ageChecks.Load() >= hungChecks }

// Kind says what a slow step proves about the disk. Steps of all kinds can hang.
type Kind int

const (
	// Mixed steps use both the CPU and the disk, so a slow step does not prove that the disk is slow.
	Mixed Kind = iota
	// Read steps also use the CPU, like Mixed steps. They usually run only on leaders.
	Read
	// BackgroundWrite steps delay no client. If they are slow, the store only warns the other stores.
	BackgroundWrite
	// ForegroundWrite steps delay clients. If they are slow, the store itself may treat its disk as slow.
	ForegroundWrite
	kinds
)
