package etcd

import (
	"context"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	core "github.com/miruvor/miruvor/shard/etcd"
)

// A command that waits for divided work looks again after a part of the time that it has waited. That is shorter than the
// rest which follows the work, so it gets its turn (E23).
const (
	turnPausePart              = 8
	minTurnPause, maxTurnPause = 2 * time.Millisecond, 250 * time.Millisecond
)

// stalledAfter is the time without a step after which a waiting command is sent again.
const stalledAfter = time.Second

// stepsInFlight lets a leader begin the next step of divided writes while followers sync the last, and its response travels.
// The leader's admission still decides when a step enters the log.
const stepsInFlight = 4

// send runs a command, in as many steps as it needs (E21). Its error is already etcd's, and includes a refusal in the outcome.
func (s *space) send(ctx context.Context, c *core.Command) (core.Outcome, error) {
	var wait turnWait
	for {
		out, err := s.sendOnce(ctx, c)
		switch {
		case out.Refusal == core.Unfinished:
			noteProgress(ctx)
		case out.Refusal == core.Busy:
			if wait.since.IsZero() {
				wait.since = time.Now()
			}
			if err := s.awaitTurn(ctx, &wait); err != nil {
				return core.Outcome{}, toEtcd(err)
			}
		case err == nil && out.Pending && c.Kind != core.Nothing:
			noteProgress(ctx)
			out.Revision++
			return out, s.completeRevision(ctx, out.Revision)
		default:
			return out, err
		}
	}
}

// turnWait is the state of a call that waits for divided work.
type turnWait struct {
	since time.Time
	// version is the latest that the call has seen of the progress.
	version uint64
}

// awaitTurn reads the head in place of repeating the command, which may be large, and would go through the log. The progress
// of the work that it waits for counts as the call's own.
//
// It also returns if the work has stalled. The cause may be a gate or a read-only shard, which only the command can find out.
func (s *space) awaitTurn(ctx context.Context, w *turnWait) error {
	advanced := time.Now()
	for pause(ctx, min(max(time.Since(w.since)/turnPausePart, minTurnPause), maxTurnPause)) {
		h, progress, err := s.fetch(ctx, s.keys.Progress())
		if err != nil {
			return err
		}
		if w.version != 0 && progress[0].Version != w.version {
			advanced = time.Now()
			noteProgress(ctx)
		}
		w.version = progress[0].Version
		if !h.Divided || time.Since(advanced) >= stalledAfter {
			return nil
		}
	}
	return ctx.Err()
}

// completeRevision takes the steps of a revision whose outcome is fixed. The shard takes the rest after a failure, so that
// must not look like a refusal.
//
// All steps are the same command, so their order does not matter.
func (s *space) completeRevision(ctx context.Context, revision int64) error {
	type step struct {
		out core.Outcome
		err error
	}
	steps := make(chan step, stepsInFlight)
	var refusal error
	running, ended, complete := 0, false, false
	for width := 1; !ended || running > 0; width = min(width+1, stepsInFlight) {
		for ; !ended && running < width; running++ {
			go func() {
				out, err := s.sendOnce(ctx, &core.Command{Kind: core.Nothing})
				steps <- step{out, err}
			}()
		}
		got := <-steps
		running--
		switch out, err := got.out, got.err; {
		case out.Refusal == core.Unfinished, err == nil && out.Pending && out.Revision < revision:
			noteProgress(ctx)
		case out.Refusal != 0:
			ended, refusal = true, err
		default:
			ended, complete = true, complete || (err == nil && out.Revision >= revision)
		}
	}
	switch {
	case refusal != nil:
		return afterWrite(refusal, revision)
	case !complete:
		return rpctypes.ErrGRPCTimeout
	}
	return s.checkComplete(ctx, revision)
}

// checkComplete finds the damage that a step of the timer or of another router has met (E22).
func (s *space) checkComplete(ctx context.Context, revision int64) error {
	_, progress, err := s.fetch(ctx, s.keys.Progress())
	if err != nil {
		return rpctypes.ErrGRPCTimeout
	}
	if err := core.CheckComplete(progress[0].Value, revision); err != nil {
		return afterWrite(err, revision)
	}
	return nil
}
