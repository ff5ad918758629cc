package daemon

import (
	"os"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/miruvor/miruvor/internal/sched"
)

// reexecuted is the environment variable with the pid of a re-executed process.
const reexecuted = "MIRUVOR_REEXECUTED"

// reexec executes the program again under the same pid, to apply what must be set
// before main: variables that a C library reads, unless they are set already, and the
// timer slack that all threads inherit. If that fails, the program runs without them.
//
// The slack is for Go's sysmon thread, which polls every 20 us whenever an idle process
// gets work. In return any sleep can end that much later, and sysmon takes that much
// longer to hand over the processor of a thread that waits for the disk.
func reexec(slack time.Duration, settings []string) {
	self := strconv.Itoa(os.Getpid())
	if os.Getenv(reexecuted) == self {
		_ = os.Unsetenv(reexecuted)
		return
	}
	program, err := os.Executable()
	if err != nil || slack == 0 && len(settings) == 0 {
		return
	}
	for _, s := range settings {
		name, value, _ := strings.Cut(s, "=")
		if _, set := os.LookupEnv(name); !set {
			_ = os.Setenv(name, value)
		}
	}
	_ = os.Setenv(reexecuted, self)
	if slack > 0 {
		defer sched.SetTimerSlack(slack)()
	}
	_ = syscall.Exec(program, os.Args, os.Environ())
}
