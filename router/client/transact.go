package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/miruvor/miruvor/internal/net/backoff"
	"github.com/miruvor/miruvor/proto/kvpb"
)

// Transact runs fn, and commits its writes atomically if none of the keys and ranges that it read has changed. After
// a conflict, Transact runs fn again, until the deadline. So fn should have no side effects outside the transaction.
// The keys may be in different shards. Only the reads of the [Tx] are protected, and not those of the Client.
//
// If several Transact calls on one Client conflict on a key or a range, they take turns, in order of arrival.
//
// A run that is going to conflict may see a state that never existed. So if fn returns an error or panics, Transact
// checks its reads. If they are unchanged, it returns the error or lets the panic continue. Otherwise it runs fn
// again. In either case the failed run writes nothing.
//
// To only read a range, prefer a [Snapshot], which never conflicts.
func (c *Client) Transact(ctx context.Context, fn func(*Tx) error) error {
	if _, bounded := ctx.Deadline(); !bounded {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, c.options.Timeout)
		defer cancel()
	}
	deadline, _ := ctx.Deadline()
	locks := keyLocks{keys: &c.hotKeys}
	defer locks.end()
	earlier := &conflicts{}
	for {
		began := time.Now()
		tx := &Tx{client: c, ctx: ctx, earlier: earlier}
		if again, err := tx.run(fn); !again {
			return err
		}
		earlier.add(tx)
		lastRun, attempt := time.Since(began), earlier.count-1
		if earlier.count == 1 && locks.await(ctx, tx.view.rewritten(), time.Until(deadline)*3/4) {
			continue
		}
		if len(locks.held) > 0 {
			// While this call holds the locks on its keys, the client's other Transact calls on those keys wait behind
			// it. So use the shortest backoff. A long pause would stall them all, while other processes kept winning
			// the conflicts.
			attempt = 0
		}
		if !sleep(ctx, pauseAfterConflict(attempt, lastRun, time.Until(deadline)), deadline) {
			return earlier.outOfTime(ctx)
		}
	}
}

// pauseAfterConflict returns the backoff before the next run. It grows with the duration of the last run, because
// rivals that pause for less than a run takes meet again. That growth stops at a quarter of the remaining time.
func pauseAfterConflict(attempt int, lastRun, remaining time.Duration) time.Duration {
	scaled := backoff.Delay(max(firstPause, min(lastRun, time.Hour)), max(maxPause, 8*lastRun), attempt, rand.Uint64())
	return min(scaled, max(remaining/4, pauseAfter(attempt)))
}

// run calls the application's function once, and tries to commit its writes (T7).
func (tx *Tx) run(fn func(*Tx) error) (conflict bool, err error) {
	returned := false
	defer func() {
		// A panic that is not recovered keeps its stack trace.
		if !returned && tx.end() == nil && tx.checkReads() != nil && tx.conflicted {
			conflict = recover() != nil
		}
	}()
	err = fn(tx)
	returned = true
	if misuse := tx.end(); misuse != nil {
		return false, errors.Join(err, misuse)
	}
	tx.committing.Store(err == nil)
	err = tx.finish(err)
	return tx.conflicted, err
}

// finish ends a run whose function has returned err.
func (tx *Tx) finish(err error) error {
	switch {
	case tx.err != nil && errors.Is(err, tx.err):
		return err
	case tx.err != nil:
		return tx.err
	case err != nil:
		return cmp.Or(tx.checkReads(), err)
	case tx.earlier.count == 0 && tx.client.hotKeys.anyOf(tx.view.rewritten()):
		// Other Transact calls of this client are taking turns on a key that this call has read and written.
		// Committing now would invalidate their reads. Report a conflict instead, so that this call waits for its
		// turn too.
		return tx.conflict("")
	}
	return tx.commit(tx.writes, tx.required)
}

// conflicts describes the runs of one Transact call that have ended in a conflict. A failed commit does not say which
// comparison has failed, but the reads of the next run show what has changed.
type conflicts struct {
	count   int
	last    *view  // of the last run
	changed string // the key or range that was last found changed; empty if unknown
	isRange bool
}

func (c *conflicts) add(tx *Tx) {
	key, found := tx.changedKey, tx.changedKey != ""
	if !found && c.last != nil {
		key, found = tx.view.difference(c.last)
	}
	switch {
	case found:
		c.changed, c.isRange = tx.view.describe(key)
	case c.changed == "" && len(tx.view.scanned) > 0:
		c.changed, c.isRange = tx.view.scanned[0].String(), true
	}
	c.count++
	c.last = &tx.view
}

func (c *conflicts) subject() string { return cmp.Or(c.changed, "the transaction's keys") }

func (c *conflicts) remedy() string {
	if c.isRange {
		return "scan fewer keys, read from a snapshot if the transaction writes nothing, or allow more time"
	}
	return "allow more time"
}

func (c *conflicts) outOfTime(ctx context.Context) error {
	failed := failure(cmp.Or(ctx.Err(), context.DeadlineExceeded), kvpb.Reason_REASON_DEADLINE,
		"other writers changed %s in all %d attempts; nothing was written: %s", c.subject(), c.count, c.remedy())
	failed.also = ErrConflict
	return failed
}

// explain adds the conflicts to the error of a request that has run out of time. The original error describes only
// that request, although the conflicts probably used up the time. c is nil for a transaction from [Client.Begin].
func (c *conflicts) explain(ctx context.Context, err error) error {
	var failed *Error
	if c == nil || c.count == 0 || !errors.As(err, &failed) {
		return err
	}
	if ctx.Err() == nil && !errors.Is(failed, ErrTemporary) && failed.Reason != kvpb.Reason_REASON_DEADLINE_PASSED {
		return err
	}
	explained := *failed
	explained.also = ErrConflict
	explained.Message = fmt.Sprintf("other writers changed %s in %d of %d attempts: %s; the last attempt: %s",
		c.subject(), c.count, c.count+1, c.remedy(), failed.Message)
	return &explained
}
