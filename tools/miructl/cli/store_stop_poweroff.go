package cli

import (
	"context"
	"errors"
	"os"
	"os/exec"
	"regexp"
	"time"
)

// powerOffWait bounds how long a store waits for permission to stop while the machine powers off. Compute Engine cuts
// the power of a Spot machine after 30 seconds, and the daemons need time to stop before that. A store that stops
// without permission still saves its logs, but a store that loses power cannot.
const powerOffWait = 5 * time.Second

var (
	errPowerOff = errors.New("the machine powers off")
	powerOffJob = regexp.MustCompile(`\s(poweroff|halt)\.target\s+start\s`)
)

// untilPowerOff returns a context that ends within powerOffWait once systemd begins to power the machine off. It
// polls systemd, because a power-off can begin while the store is already waiting for permission to restart.
func untilPowerOff(parent context.Context, jobs func(context.Context) string) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancelCause(parent)
	go func() {
		for tick := time.Tick(powerOffWait); ; {
			select {
			case <-tick:
			case <-ctx.Done():
				return
			}
			if powerOffJob.MatchString(jobs(ctx)) {
				cancel(errPowerOff)
			}
		}
	}()
	return ctx, func() { cancel(nil) }
}

// systemdJobs lists what systemd is about to do. It returns nothing unless systemd runs this process to stop a unit.
func systemdJobs(ctx context.Context) string {
	if os.Getenv("SERVICE_RESULT") == "" {
		return ""
	}
	ctx, cancel := context.WithTimeout(ctx, powerOffWait)
	defer cancel()
	// If systemctl fails, no power-off is seen, and the store keeps waiting.
	jobs, _ := exec.CommandContext(ctx, "systemctl", "list-jobs", "--full", "--no-legend").Output()
	return string(jobs)
}
