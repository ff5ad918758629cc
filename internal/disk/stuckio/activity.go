package stuckio

import (
	"os"
	"runtime"
	"runtime/metrics"
	"strconv"

	"golang.org/x/sys/unix"
)

// Activity tells whether work that takes long is short of CPU, rather than waiting for a disk. Its zero value is ready
// for use, and belongs to one goroutine.
//
// The kernel cannot say which thread runs a goroutine, so Activity looks at the whole process. A disk that hangs always
// has a thread waiting for it, whichever lock the slow work itself waits for.
type Activity struct {
	// sleeps has the voluntary context switches of the threads that may have waited for a disk at the last call, by
	// thread ID. It is nil before the first call.
	sleeps map[string]string
}

// OnlyComputes reports whether the process uses or wants a core, and none of its threads has waited for a disk ever since
// the previous call. At the first call, any wait counts. It returns false if /proc does not show the threads.
func (a *Activity) OnlyComputes() bool {
	runtime.LockOSThread() // This thread is in a read whenever it looks at itself.
	defer runtime.UnlockOSThread()
	own, before := strconv.Itoa(unix.Gettid()), a.sleeps
	a.sleeps = map[string]string{}
	threads, _ := os.ReadDir(threadsDir)
	shown, computes, waits := false, hasRunnableGoroutines(), false
	for _, entry := range threads {
		thread := entry.Name()
		call := currentCall(thread)
		shown = shown || len(call) > 0
		switch {
		case len(call) == 0, thread == own, isIdle(call[0]):
		case call[0] == "running":
			computes = true
		default: // This includes page faults, and the calls that open, rename or remove a file.
			a.sleeps[thread], _ = sleepsOf(thread)
			waits = waits || before == nil || before[thread] == a.sleeps[thread]
		}
	}
	return shown && computes && !waits
}

// hasRunnableGoroutines finds the work that the caller has displaced from the only processor. No thread runs that.
func hasRunnableGoroutines() bool {
	sample := []metrics.Sample{{Name: "/sched/goroutines/runnable:goroutines"}}
	metrics.Read(sample)
	return sample[0].Value.Uint64() > 0
}

// isIdle reports whether a system call waits for a lock, a timer, a signal or the network.
func isIdle(call string) bool {
	number, err := strconv.Atoi(call)
	if err != nil {
		return false
	}
	switch number {
	case unix.SYS_FUTEX, unix.SYS_EPOLL_PWAIT, unix.SYS_PPOLL, unix.SYS_PSELECT6, unix.SYS_NANOSLEEP, unix.SYS_CLOCK_NANOSLEEP,
		unix.SYS_SCHED_YIELD, unix.SYS_RT_SIGTIMEDWAIT, unix.SYS_RESTART_SYSCALL:
		return true
	}
	return false
}
