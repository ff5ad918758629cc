// Package sched changes how this process is scheduled. It sets GOMAXPROCS and the timer slack, which is how late the
// kernel may wake a sleeping thread. The default slack is in internal/process/daemon/config.go.
//
// The daemons size their work by runtime.GOMAXPROCS(0), never by runtime.NumCPU, which ignores the CPU limit of a
// container.
package sched

import (
	"os"
	"runtime"
	"strconv"
	"sync"
	"time"

	"golang.org/x/sys/unix"
)

var procs struct {
	sync.Mutex

	fixed bool // true once SetProcs has been called
	extra int  // the sum of the arguments of all AddProcs calls
}

// SetProcs sets GOMAXPROCS to n, plus any increase made with AddProcs. From then on, GOMAXPROCS no longer follows the
// CPU limit.
func SetProcs(n int) {
	procs.Lock()
	defer procs.Unlock()
	procs.fixed = true
	runtime.GOMAXPROCS(n + procs.extra)
}

// AddProcs raises GOMAXPROCS by n, and AddProcs(-n) undoes that. Once all raises are undone, Go again derives
// GOMAXPROCS from the available CPUs, unless SetProcs or the environment has fixed the number.
func AddProcs(n int) {
	procs.Lock()
	defer procs.Unlock()
	procs.extra += n
	fromEnv, _ := strconv.Atoi(os.Getenv("GOMAXPROCS"))
	if procs.extra == 0 && !procs.fixed && fromEnv <= 0 {
		runtime.SetDefaultGOMAXPROCS()
		return
	}
	runtime.GOMAXPROCS(runtime.GOMAXPROCS(0) + n)
}

// SetTimerSlack locks the goroutine to its thread, and sets that thread's timer slack. The returned function undoes
// both. Errors from the kernel are ignored.
func SetTimerSlack(slack time.Duration) (restore func()) {
	runtime.LockOSThread()
	before, _ := unix.PrctlRetInt(unix.PR_GET_TIMERSLACK, 0, 0, 0, 0)
	_ = unix.Prctl(unix.PR_SET_TIMERSLACK, uintptr(slack), 0, 0, 0)
	return func() {
		_ = unix.Prctl(unix.PR_SET_TIMERSLACK, uintptr(before), 0, 0, 0)
		runtime.UnlockOSThread()
	}
}
