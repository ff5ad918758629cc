package scheduler

import "time"

// These limits apply to admission and run slots (scheduler.go).
const (
	// MaxJobs bounds the jobs that wait or run on one router.
	MaxJobs = 1 << 16
	// maxRunning bounds the jobs that run at the same time on a router. Each of them holds a run slot, and may hold a
	// Lua interpreter.
	maxRunning = 256
	// maxUserJobs bounds the jobs of one user, so that an eighth of MaxJobs remains for other users.
	maxUserJobs = MaxJobs - MaxJobs/8
	// maxUserRunning bounds the runs of one user, so that an eighth of the run slots remains for other users.
	maxUserRunning = maxRunning - maxRunning/8
	// maxIdleUsers is how many users the Scheduler may know before it forgets those without jobs. Remembering
	// an idle user saves the allocation of its state at its next job.
	maxIdleUsers = 256
)

// These limits apply to long runs and their charges (pacer.go). Work is counted in the unit of C11.
const (
	// longAfter is the computing time after which a run is a long run. Most scripts take a tenth of that.
	longAfter = time.Millisecond
	// maxStall is how long a run waits for permission to become a long run, if none of its user's current long runs
	// finishes meanwhile.
	maxStall = time.Second
	// MinChargedWork is the amount of work that takes about a millisecond. A run that has done less work is not
	// charged for its time. If such a run took long, its goroutine was not scheduled, which is not the user's fault.
	MinChargedWork = 64 << 10
	// paceWork is the work that a function is assumed to do between two calls of Pace.
	paceWork = MinChargedWork / 10
)

// These limits apply to time slices (cpu.go).
const (
	// sliceTime is the length of a time slice. On a router with one core, a plain command may wait that long
	// at each of its steps.
	sliceTime = 3 * time.Millisecond
	// maxIdleTime bounds the pause between two time slices on a single core. The pause is proportional to the
	// preceding slice, and a slice can be very long if the running function does not call Pace in time.
	maxIdleTime = 10 * time.Millisecond
)
