package daemon

import (
	"os"
	"strconv"
	"syscall"
	"time"

	"github.com/miruvor/miruvor/internal/process/sched"
)

// reexecuted names an environment variable that prevents an endless loop at startup. A daemon executes its own
// program a second time, so that all threads inherit a kernel timer setting. The first run stores its pid in the
// variable. The second run finds its own pid there, and continues normally.
const reexecuted = "MIRUVOR_REEXECUTED"

// reexec saves CPU by raising the timer slack. The aim is to slow down sysmon, the Go runtime's monitoring thread. By
// default, sysmon polls every 20 us whenever an idle process gets work.
//
// The slack is set per thread. So reexec sets it and then executes the program again, and all new threads inherit it.
// The pid stays the same. If the exec fails, the program continues with its old slack.
//
// The price is that any sleep can end late by up to the slack. Also, sysmon notices later when a thread blocks on the
// disk, which delays the goroutines queued behind that thread.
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
