package optimistic

import (
	"context"
	"errors"
	"time"
)

// suspended is the error that aborts a run which waits for a slow read while the scheduler is short of slots for
// running jobs. The job then waits for the read without holding a slot or a Lua interpreter, and runs again.
type suspended struct{ fetch *fetch }

func (suspended) Error() string { return "the job waits for a slow read" }

// run runs a job on the Tx. If the job is aborted because a read is slow, this method waits for the reads and runs
// the job again. A job is aborted in this way at most once, because each new run could need different keys.
func (tx *Tx) run(j *Job) error {
	for tx.rerun = false; ; tx.rerun = true {
		tx.begin(j)
		err := tx.runOnce(j)
		s, ok := errors.AsType[suspended](err)
		if !ok {
			return err
		}
		tx.rollBack()
		if err := tx.await(s.fetch, false); err != nil {
			return err
		}
	}
}

// runOnce calls the job's function once. If that takes long, another goroutine validates its reads meanwhile.
func (tx *Tx) runOnce(j *Job) error {
	if j.Context.Err() != nil {
		return errCanceled
	}
	ctx, cancel := context.WithCancelCause(j.Context)
	validation := time.AfterFunc(validateEvery, func() { tx.validateDuring(ctx, cancel) })
	err := tx.runner.runPaced(ctx, tx, j)
	validation.Stop()
	tx.mu.Lock()
	defer tx.mu.Unlock()
	// Cancelling under the lock ensures that the validating goroutine does not use tx afterwards.
	cancel(nil)
	return err
}

// runPaced waits until the scheduler has a free slot for a running job, and then calls the job's function. It returns
// errLate if no slot becomes free in time.
func (r *Runner) runPaced(ctx context.Context, tx *Tx, j *Job) (err error) {
	pacer, ok := r.scheduler.Start(j.user, j.Payer, ctx.Done(), tx.lastStart)
	if !ok {
		return errLate
	}
	tx.pacer = pacer
	defer func() { tx.pacer.End(err) }()
	return j.run(ctx, tx)
}

// Pace must be called by a job after about every tenth of a millisecond of computing (X27). It may wait for the job's
// turn on the CPU, but not after the given channel is closed or the run's context has ended. If it returns an error,
// the run must end with that error.
func (tx *Tx) Pace(stop <-chan struct{}) error { return tx.pacer.Pace(stop) }

// Blocked calls a function that waits for something other than the CPU. Meanwhile the job holds no time slice, and the
// time is not charged.
func (tx *Tx) Blocked(wait func()) {
	tx.pacer.Pause()
	defer tx.pacer.Resume()
	wait()
}
