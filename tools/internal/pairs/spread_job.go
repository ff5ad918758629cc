package pairs

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
)

// spreadSteps are the steps of docs/internals/spreading.md after which work remains.
func spreadSteps() []string {
	return []string{"begun", "cleared", "copied", "paused", "closed", "caught up", "sealed", "committed", "moved", "deleted"}
}

// spreadJob is a run of `miructl namespace spread` in the background. It is the command's output, and holds a simulated
// one at a step by blocking the line that reports it. A real process runs on.
type spreadJob struct {
	trial        *trial
	holdAt       string
	resumed      context.Context
	resume, kill context.CancelFunc

	reached, succeeded, ended atomic.Bool
}

func (t *trial) startSpreadJob(holdAt string) *spreadJob {
	ctx, kill := context.WithCancel(t.ctx)
	j := &spreadJob{trial: t, holdAt: holdAt, kill: kill}
	j.resumed, j.resume = context.WithCancel(ctx)
	args := t.withLogin([]string{"namespace", "spread", tenantName, "--yes", "--verbose"}, t.drivers)
	t.background.Go(func() {
		defer kill()
		j.succeeded.Store(t.site.Miructl(ctx, args, strings.NewReader(""), j) == nil)
		j.ended.Store(true)
	})
	t.spreading.jobs = append(t.spreading.jobs, j)
	return j
}

func (j *spreadJob) Write(text []byte) (int, error) {
	for line := range strings.Lines(string(text)) {
		j.trial.logf("the job says: %s", strings.TrimSpace(line))
		j.trial.spreading.hurry()
		if strings.HasPrefix(line, j.holdAt+": ") {
			j.reached.Store(true)
			<-j.resumed.Done()
		}
	}
	return len(text), nil
}

func (j *spreadJob) hasReached() error {
	if !j.reached.Load() {
		return fmt.Errorf("the job has not reached the step %q", j.holdAt)
	}
	return nil
}

func (j *spreadJob) hasEnded() error {
	if !j.ended.Load() {
		return errors.New("the job does not end")
	}
	return nil
}
