package watchdog

import (
	"sync/atomic"
	"time"
)

// Step shows the watchdog whether a loop makes progress. The loop calls Begin and End around each step, a piece of
// work that may use the disk. These calls read no clock, so they are cheap.
type Step struct {
	// number changes with each new piece of work. An odd value means that the loop is working. An even value means
	// that it is idle.
	number atomic.Uint64
	// ageChecks is how long the loop has been busy with its current piece of work, counted in watchdog checks.
	ageChecks atomic.Int64
	// diskChecks is the latest part of that age for which the disk may be to blame.
	diskChecks atomic.Int64
}

// Begin tells the watchdog that the loop starts a new piece of work. This implies that the previous piece has ended.
func (s *Step) Begin() { s.number.Store((s.number.Load() + 2) | 1) }

// Advance tells the watchdog that a long piece of work is still making progress. It does nothing if s is nil.
func (s *Step) Advance() {
	if s != nil {
		s.number.Add(2)
	}
}

// End marks the loop as idle.
func (s *Step) End() { s.number.Store(s.number.Load() &^ 1) }

// Hangs reports whether the loop's current piece of work has taken so long that the disk counts as hung. Any
// goroutine may call it, and DiskWait.
func (s *Step) Hangs() bool { return s.diskChecks.Load() >= hungChecks }

// DiskWait returns how long the current piece of work may have waited for the disk, as of the last check.
func (s *Step) DiskWait() time.Duration { return time.Duration(s.diskChecks.Load()) * interval }

// Kind is the type of work that a watched loop does. It decides whether short delays in that work count as signs of a
// slow disk. A very long delay counts as a hung disk for every Kind.
type Kind int

const (
	// Mixed marks work that uses both the CPU and the disk. If such work is slow, the disk may not be the cause.
	Mixed Kind = iota
	// Read marks the work of serving reads, which usually only leaders do. Reads also use the CPU, so the disk may
	// not be the cause of a slow read.
	Read
	// BackgroundWrite marks disk writes that no client waits for. If they are slow, the store warns the other stores,
	// but keeps its leaderships.
	BackgroundWrite
	// ForegroundWrite marks disk writes that clients wait for. If they keep being slow, the store rates its disk as
	// slow.
	ForegroundWrite
	kinds
)
