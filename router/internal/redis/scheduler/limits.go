package scheduler

import "time"

// These limits say how many jobs a router accepts, and how many run at once (scheduler.go).
const (
	// MaxJobs bounds the jobs that wait or run on one router.
	MaxJobs = 1 << 16
	// maxRunning bounds the jobs that run at the same time on a router. Each of them may hold a Lua interpreter.
	maxRunning = 256
	// maxUserJobs bounds the jobs of one user, so that an eighth of MaxJobs remains for other users.
	maxUserJobs = MaxJobs - MaxJobs/8
	// maxUserRunning bounds how many jobs of one user run at the same time, so that an eighth of maxRunning remains
	// for other users.
	maxUserRunning = maxRunning - maxRunning/8
	// maxIdleUsers is how many users the Scheduler may know before it forgets those without jobs. Remembering
	// an idle user saves the allocation of its state at its next job.
	maxIdleUsers = 256
)

// These limits decide when a job counts as long-running, and when its CPU time is charged to its user's quota
// (pacer.go). "Work" is an estimate of CPU cost, in the unit that rule C11 defines.
const (
	// longAfter is how long one run of a job may compute before it counts as a long run, which must take turns on the
	// CPU. Most scripts take a tenth of that.
	longAfter = time.Millisecond
	// A user may have only a few long-running jobs at once. A further one must wait until one of them ends. If no
	// long-running job of the user succeeds within maxStall, the waiting job fails.
	maxStall = time.Second
	// MinChargedWork is the least work (estimated CPU cost) for which a job's running time is charged to its user's
	// quota. It corresponds to about a millisecond. A job that took long despite less work was only waiting for a
	// core, and the user should not pay for that.
	MinChargedWork = 64 << 10
	// paceWork is the estimated CPU cost of what a job computes between two calls of Pacer.Pace. It corresponds to
	// about a tenth of a millisecond.
	paceWork = MinChargedWork / 10
)

// These limits apply to the slices of CPU time in which long-running jobs take turns (cpu.go).
const (
	// sliceTime is how long a long-running job may compute before it must give up the CPU. On a router with one core,
	// a command such as GET may wait that long each time it needs the CPU.
	sliceTime = 3 * time.Millisecond
	// maxIdleTime caps the pause that follows a slice of CPU time on a router with one core. The pause lets other
	// goroutines run, and lasts a third of the slice. Without the cap, a job that overruns its slice would cause a
	// very long pause.
	maxIdleTime = 10 * time.Millisecond
)
