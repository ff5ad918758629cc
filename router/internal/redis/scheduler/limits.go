package scheduler

import (
	"time"

	"github.com/miruvor/miruvor/internal/work"
)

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
	// The Scheduler keeps a user's state after the user's last job has ended, which saves allocating the state again.
	// It keeps such an idle user only if it knows at most maxIdleUsers users in total.
	maxIdleUsers = 256
)

// These limits decide when a job counts as long-running, and when its CPU time is charged to its user's quota
// (pacer.go). "Work" is an estimate of CPU cost, measured in bytes processed (C11).
const (
	// longAfter is how long one run of a job may compute before it counts as long-running. Long-running jobs must
	// take turns on the CPU. Most scripts end within a tenth of longAfter.
	longAfter = time.Millisecond
	// maxStall keeps a job from waiting forever behind endless scripts. A user may have only a few long-running jobs
	// at once, and further long-running jobs must wait. A waiting job fails if none of the running ones succeeds
	// within maxStall.
	maxStall = time.Second
	// MinChargedWork is how much work a job must do before its running time counts against its user's quota. It equals
	// about a millisecond of computing. A smaller job can be slow only because it waits for a core, and the user should
	// not pay for waiting.
	MinChargedWork = int(work.Millisecond)
	// paceWork is how much each call of Pacer.Pace adds to a job's work. It stands for a tenth of a millisecond of
	// computing, the usual time between two calls.
	paceWork = MinChargedWork / 10
)

// These limits apply to the slices of CPU time in which long-running jobs take turns (cpu.go).
const (
	// sliceTime is how long a long-running job may compute before it must give up the CPU. On a router with one core,
	// a command such as GET may wait that long each time it needs the CPU.
	sliceTime = 3 * time.Millisecond
	sliceWork = work.Units(sliceTime/time.Millisecond) * work.Millisecond
	// maxIdleTime caps the pause that follows a slice of CPU time on a router with one core. The pause lets other
	// goroutines run, and lasts a third of the slice. Without the cap, a job that overruns its slice would cause a
	// very long pause.
	maxIdleTime = 10 * time.Millisecond
)
