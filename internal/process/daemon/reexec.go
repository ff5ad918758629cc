package daemon

import (
	"os"
	"strconv"
	"syscall"
	"time"

	"github.com/miruvor/miruvor/internal/process/sched"
)

// reexecuted is the environment variable with the pid of a re-executed process.
const reexecuted = "MIRUVOR_REEXECUTED"

// reexec executes the program again under the same pid, so that all its threads inherit the timer slack. If that
// fails, the program runs without the slack.
//
// The slack slows down Go's sysmon thread, which otherwise polls every 20 us whenever an idle process gets work. The
// price is that any sleep can end late by up to the slack. The sysmon thread also takes that much longer to hand over
// the processor of a thread that waits for the disk.
func reexec(slack time.Duration) {
	self := strconv.Itoa(os.Getpid())
	if os.Getenv(reexecuted) == self {
		_ = os.Unsetenv(reexecuted)
		return
	}
	program, err := os.Executable()
	if err != nil || slack == 0 {
		return
	}
	_ = os.Setenv(reexecuted, self)
	defer sched.SetTimerSlack(slack)()
	_ = syscall.Exec(program, os.Args, os.Environ())
}
