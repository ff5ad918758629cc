package daemon

import (
	"os"
	"strconv"
	"syscall"
	"time"

	"github.com/miruvor/miruvor/internal/process/sched"
)

// During startup, a daemon executes its own program again (see reexec). reexecuted names the environment variable
// that keeps this from repeating forever. The first run sets the variable to its pid. The second run finds its own
// pid there, and continues normally.
const reexecuted = "MIRUVOR_REEXECUTED"

// reexec saves CPU by raising the timer slack, which is how late the kernel may wake a sleeping thread. The slack
// slows down Go's sysmon thread, which would otherwise poll every 20 us whenever an idle process gets work.
//
// The slack is set per thread. So reexec sets it and then executes the program again under the same pid, and all new
// threads inherit it. If that fails, the program continues with its old slack.
//
// The price is that any sleep can end late by up to the slack. When a thread waits for the disk, sysmon also takes
// that much longer to give the thread's Go processor to another thread.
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
