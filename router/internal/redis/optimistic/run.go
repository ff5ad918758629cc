package optimistic

import (
	"context"
	"errors"
	"time"

	"github.com/miruvor/miruvor/router/internal/redis/readahead"
)

// suspended is the error that aborts a job which is waiting for a slow read. It is used only if the router is close
// to its limit on running jobs. The aborted job frees its Lua interpreter, and another job can run in its place. Once
// the read has returned, the job restarts.
type suspended struct{ fetch *fetch }

func (suspended) Error() string { return "the job waits for a slow read" }

// run runs a job on the Tx.
//
// Only a limited number of jobs may run at once. So a job that waits for a slow read may be aborted with the error
// "suspended". This method then waits for the read, and restarts the job. It does so only once, because a job that
// reads different keys each time might otherwise never finish.
//
// A job also restarts after [dryRuns], and if it has lacked memory that data which was read ahead takes.
func (tx *Tx) run(j *Job) error {
	tx.rerun = false
	tx.example.Reset()
	tx.chance, tx.pages.allowance = chance{}, readahead.Allowance{}
	tx.dry.beginJob(tx, j)
	usedBytes := tx.readBytes + tx.nodes.bytes - tx.dry.unusedBytes
	for {
		tx.begin(j)
		tx.large.bytesBefore = usedBytes + tx.dry.unusedBytes
		err := tx.runOnce(j)
		switch s, isSuspended := errors.AsType[suspended](err); {
		case isSuspended:
			tx.rollBack()
			tx.rerun = true
			if err := tx.await(s.fetch, false); err != nil {
				return err
			}
		case errors.Is(err, errManyMisses):
			tx.rollBack()
			tx.dry.runSeries(tx, j)
		case (len(tx.dry.unused) > 0 || tx.pages.ofAll.Len() > 0) && (errors.Is(err, errNoMemory) || errors.As(err, new(neverFits))):
			tx.rollBack()
			tx.pages.dropOfAll()
			tx.dry.giveUp(tx)
		default:
			return err
		}
	}
}

// runOnce calls the job's function once. If the call takes long, another goroutine periodically checks that the keys
// which the job has read are unchanged.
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
	// Cancel ctx while holding tx.mu. validateDuring checks ctx under the same lock, and so cannot use tx after this
	// point.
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

// Pace shares the CPU between jobs. A job must call it after about every 0.1 ms of computing (X27). Pace may block
// while other jobs run, but returns early if the given channel is closed or the run's context ends. If it returns an
// error, the run must end with that error.
func (tx *Tx) Pace(stop <-chan struct{}) error {
	if err := tx.dry.countPace(); err != nil {
		return err
	}
	return tx.pacer.Pace(stop)
}

// Computed returns how long the current run has computed. That leaves out its waits for shards, memory and the CPU.
func (tx *Tx) Computed() time.Duration { return tx.pacer.Computed() }

// Blocked lets other jobs use the CPU while this job waits, for example for a response from a shard. The given
// function does the waiting. The wait does not count as the job's CPU time.
func (tx *Tx) Blocked(wait func()) {
	tx.pacer.Pause()
	defer tx.pacer.Resume()
	wait()
}
