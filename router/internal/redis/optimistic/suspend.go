package optimistic

import (
	"context"
	"errors"
	"time"
)

// suspended ends a run, so that the job waits for reads without a slot or an interpreter.
type suspended struct{ fetch *fetch }

func (suspended) Error() string { return "the job waits for a slow read" }

// run runs a job. A job is suspended at most once, because each run may choose other keys.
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

func (tx *Tx) runOnce(j *Job) error {
	if j.Context.Err() != nil {
		return errCanceled
	}
	ctx, cancel := context.WithCancelCause(j.Context)
	validation := time.AfterFunc(validateEvery, func() { tx.validateDuring(ctx, cancel) })
	err := tx.runner.runPaced(ctx, tx, j, j.run)
	validation.Stop()
	tx.mu.Lock()
	defer tx.mu.Unlock()
	cancel(nil) // under the lock, so that no validation uses tx afterwards
	return err
}
