package cli

import (
	"context"
	"errors"
	"os"
	"os/exec"
	"regexp"
	"time"
)

// powerOffWait bounds how long a store waits for permission to stop while the machine powers off. It is short because
// Google Compute Engine gives a Spot machine only 30 seconds to shut down. Stopping without permission is better than
// losing power, because a store that stops can still save its Raft logs.
const powerOffWait = 5 * time.Second

var (
	errPowerOff = errors.New("the machine powers off")
	powerOffJob = regexp.MustCompile(`\s(poweroff|halt)\.target\s+start\s`)
)

// untilPowerOff returns a context that is cancelled once systemd has begun to power the machine off. The context ends
// a store's wait for permission to stop. To detect the power-off, a goroutine polls systemd at the interval
// powerOffWait.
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

// systemdJobs returns the output of `systemctl list-jobs`, which shows whether a power-off is under way. It returns
// "" unless miructl is running as the stop command of a systemd unit.
func systemdJobs(ctx context.Context) string {
	if os.Getenv("SERVICE_RESULT") == "" {
		return ""
	}
	ctx, cancel := context.WithTimeout(ctx, powerOffWait)
	defer cancel()
	// If systemctl fails, the output is empty. The caller then assumes that the machine is not powering off.
	jobs, _ := exec.CommandContext(ctx, "systemctl", "list-jobs", "--full", "--no-legend").Output()
	return string(jobs)
}
