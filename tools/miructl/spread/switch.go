package spread

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/miruvor/miruvor/internal/security/access"
	"github.com/miruvor/miruvor/proto/pdpb"
)

var errAborted = errors.New("the placement driver has ended the switch, because it took too long")

// trySwitch stops the clients, completes the copy and commits (G5 to G7). After an error, the stage is unknown.
func (j *Job) trySwitch(ctx context.Context, c *copier, failed uint32) error {
	j.announce(access.Switching, "clients wait for the last changes")
	began := time.Now()
	if err := j.enter(ctx, access.Switching, failed); err != nil {
		return err
	}
	j.Reached(Paused)
	limited, cancel := context.WithDeadline(ctx, began.Add(access.MaxSwitch(j.Record.Spreading)))
	defer cancel()
	closedMs, err := j.closeAndSeal(limited, c)
	sent := false
	if err == nil {
		sent, err = j.commit(limited, closedMs)
	}
	j.result.PauseMs = time.Since(began).Milliseconds()
	// Only this run could commit this closing, so the clients need not wait for a placement driver. If the opening
	// fails, the routers repeat it (G8).
	if err != nil && !sent {
		_, _ = j.SetGate(ctx, j.NextGate(j.oldPrefix, open), nil)
	}
	return err
}

// closeAndSeal returns the source's time at the closing.
func (j *Job) closeAndSeal(ctx context.Context, c *copier) (closedMs uint64, err error) {
	closing, err := j.SetGate(ctx, j.NextGate(j.oldPrefix, closed), nil)
	if err != nil {
		return 0, err
	}
	j.Reached(Closed)
	if err := c.round(ctx, true); err != nil {
		return 0, err
	}
	j.Reached(CaughtUp)
	if err := c.seal(ctx, closing.TimeMs); err != nil {
		return 0, err
	}
	j.Reached(Sealed)
	return closing.TimeMs, nil
}

// seal makes the copy final and durable (G6).
func (c *copier) seal(ctx context.Context, closedMs uint64) error {
	for {
		r := c.NextGate(c.newPrefix, open)
		r.Durable = true
		sealed, err := c.setIntactGate(ctx, r)
		if err != nil || sealed.TimeMs >= closedMs {
			return err
		}
		if behind := time.Duration(closedMs-sealed.TimeMs) * time.Millisecond; !wait(ctx, behind) {
			return fmt.Errorf("the time of a shard is %v behind that of the namespace: see miructl cluster health", behind)
		}
	}
}

// commit makes the namespace spread (G7). If "sent" is false, it certainly has not.
func (j *Job) commit(ctx context.Context, closedMs uint64) (sent bool, err error) {
	_, err = j.Change(ctx, func(n *pdpb.Namespace, _ uint64) error {
		if !access.IsSwitching(n) || n.Spreading.Revision != j.Record.Spreading.Revision {
			return errAborted
		}
		sent = true
		n.Spread, n.OrderedPipelines, n.SpreadAtMs = true, true, closedMs
		n.Spreading.Stage, n.Spreading.FailedSwitches = access.Cleaning, 0
		return nil
	})
	return sent, err
}

// commitAgain repeats a commit that the policy has lost (G10).
func (j *Job) commitAgain(ctx context.Context, nowMs uint64) error {
	if err := j.enter(ctx, access.Switching, 0); err != nil {
		return err
	}
	if _, err := j.commit(ctx, nowMs); err != nil {
		return err
	}
	j.Reached(Committed)
	return nil
}
