package eval

import (
	"context"
	"errors"

	"github.com/miruvor/miruvor/router/internal/redis/optimistic"
)

// A dry run of a job only finds the keys that its scripts will read (X45). It follows guesses, so it may call commands
// that the real run never calls. It therefore skips every check of permissions and quotas, which would be audited or
// counted. Instead the transaction shows it only the keys that the user may read.

// errMustWait ends a dry run at a command such as SCAN, which has to wait for the stores.
var errMustWait = errors.New("a dry run cannot wait for the stores")

// DryRun implements optimistic.DryRunner.
func (j *Job) DryRun(ctx context.Context, tx *optimistic.Tx) error {
	j.begin(ctx, tx)
	err := j.body(j)
	j.begin(ctx, tx) // The job may end without another run, and its reply must report nothing of this one.
	return err
}

// MayRead implements optimistic.DryRunner.
func (j *Job) MayRead(key []byte) bool { return j.Caller().MayRead(key) }

// dryStep runs a command of an EXEC, other than a script, in a dry run.
func (j *Job) dryStep(s *Step) error {
	if s.listing != nil || s.onLibraries != nil {
		return errMustWait
	}
	if _, err := j.execute(s); !errors.Is(err, optimistic.ErrNotRead) {
		return err
	}
	return nil
}

// dryCommand replaces callCommand in a dry run.
func (c *Call) dryCommand(j *Job, scratch *callScratch, args [][]byte) error {
	w := &scratch.writer
	switch cmd, _ := c.find(args); {
	case cmd == nil:
		w.Fail("ERR the command is refused")
	case cmd.Kind == Planned:
		return c.dryPlanned(j, scratch, Invocation{cmd, args})
	case cmd.Kind == Listing:
		return errMustWait
	case cmd.Kind == Selecting:
		if db, _ := c.selected.Select(nil, "select", args[1]); db != nil {
			c.selected = db
		}
		w.OK()
	case cmd.Name == "time":
		j.replyTime(w)
	default:
		w.Int(0)
	}
	return nil
}

func (c *Call) dryPlanned(j *Job, scratch *callScratch, in Invocation) error {
	w, step := &scratch.writer, scratch.plan(nil, c.selected, in, j.tx.Seed())
	size, err := j.execute(step)
	if errors.Is(err, optimistic.ErrNotRead) {
		w.Buf = append(w.Buf, j.tx.Guesses().For(in.Args)...)
		if len(w.Buf) == 0 {
			w.Null()
		}
		return nil
	}
	if err == nil {
		err = j.chargeReply(size)
	}
	if err != nil {
		return err
	}
	step.Reply(w, step.Responses)
	return j.Hold(j.tx.Guesses().Note(in.Args, w.Buf))
}
