package delay

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"time"
)

// Tracer is the program that is used to delay a process's fsync calls. An LD_PRELOAD library could not do that,
// because Go makes its system calls directly, bypassing libc.
const Tracer = "strace"

// CheckTracer returns an error if syncs cannot be delayed on this machine, because strace is missing or a container
// forbids tracing.
func CheckTracer(ctx context.Context) error {
	if said, err := exec.CommandContext(ctx, Tracer, "--output="+os.DevNull, "true").CombinedOutput(); err != nil {
		return fmt.Errorf("%s must be installed, and allowed to trace processes: %s", Tracer, cmp.Or(strings.TrimSpace(string(said)), err.Error()))
	}
	return nil
}

// SyncCommand returns a command prefix that runs a program under strace. Each fsync of the program is then delayed by
// the given duration, and recorded in the log file. strace moves itself to the background, so the pid that the caller
// gets is the program's. strace exits when the program does.
func SyncCommand(extra time.Duration, log string) []string {
	return []string{
		Tracer, "--daemonize", "--follow-forks", "--seccomp-bpf", "--syscall-times", "--signal=none", "--output=" + log,
		"--trace=fsync,fdatasync", fmt.Sprint("--inject=fsync,fdatasync:delay_enter=", extra.Microseconds()),
	}
}

var syncSeconds = regexp.MustCompile(`\(DELAYED\) <(\d+\.\d+)>`)

// MedianSync returns the median duration of the syncs in a log file that a SyncCommand has written.
func MedianSync(log string) (time.Duration, error) {
	text, err := os.ReadFile(log)
	if err != nil {
		return 0, err
	}
	var times []time.Duration
	for _, match := range syncSeconds.FindAllSubmatch(text, -1) {
		took, err := time.ParseDuration(string(match[1]) + "s")
		if err != nil {
			return 0, fmt.Errorf("%s: %w", log, err)
		}
		times = append(times, took)
	}
	if len(times) == 0 {
		return 0, fmt.Errorf("%s has delayed no sync: check that this user may trace processes", Tracer)
	}
	return median(times), nil
}
