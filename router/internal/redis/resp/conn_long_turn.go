package resp

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/miruvor/miruvor/router/internal/redis/wire"
)

// turns lets the commands that move long strings wait for memory in the order of their arrival (C44).
//
// A few such commands fill the budget, and each takes its memory in steps. If all started at once, each would get a
// part and then fail. So a connection first takes a turn, whose weight is all the memory that its command may need.
// The turn reserves nothing in the budget. It only keeps the sum of those needs below the budget's limit.
//
// Invariants:
//
//   - A connection that has a turn never waits for another one, so there is no deadlock.
//   - While others wait, a client has Config.CommandTimeout to send or receive its string, or to end its MULTI.
type turns struct {
	weights  *semaphore.Weighted
	capacity int64
	timeout  time.Duration
	waiting  atomic.Int64
}

func newTurns(c *Config) *turns {
	capacity := c.MaxHeldBytes - c.MaxHeldBytes/4 // the rest is for all other commands
	return &turns{weights: semaphore.NewWeighted(capacity), capacity: capacity, timeout: c.CommandTimeout}
}

// turn is a connection's share of the [turns]. The connection's goroutine owns it.
type turn struct {
	of     *turns
	weight int64
	// since is when the client's time to send its string began.
	since time.Time
	// replyBegan is when its time to read the present reply began. It is zero between replies.
	replyBegan time.Time
}

var errTooSlow = errors.New("ERR the client is too slow for a string of this size, and others wait for its memory: use a faster connection, or smaller values")

// take ends the present turn and waits for a new one. It returns false if that takes too long.
func (t *turn) take(ctx context.Context, bytes int) bool {
	t.end()
	ctx, cancel := context.WithTimeout(ctx, turnWaitFactor*t.of.timeout)
	defer cancel()
	t.of.waiting.Add(1)
	defer t.of.waiting.Add(-1)
	weight := min(int64(bytes), t.of.capacity)
	if t.of.weights.Acquire(ctx, weight) != nil {
		return false
	}
	t.weight, t.since = weight, time.Now()
	return true
}

func (t *turn) end() {
	if t.weight > 0 {
		t.of.weights.Release(t.weight)
		*t = turn{of: t.of}
	}
}

func (t *turn) overdue(began time.Time) bool {
	return !began.IsZero() && t.of.waiting.Load() > 0 && time.Since(began) > t.of.timeout
}

func (t *turn) beginReply() {
	if t.weight > 0 {
		t.replyBegan = time.Now()
	}
}

func (t *turn) endReply() { t.replyBegan = time.Time{} }

// awaitTurn delays reading a long string. The further ones of a command or transaction share the turn of the first.
func (c *conn) awaitTurn() {
	factor := longWriteFactor
	if c.reader.Restores() {
		factor = restoreFactor
	}
	if c.turn.weight == 0 && !c.turn.take(c.ctx, factor*c.reader.Announced) {
		c.reader.SkipCommand(wire.ErrTooMuchHeld)
	}
	c.reader.Milestones++ // the client has not caused the wait
}

// reviewTurn ends the connection's turn once it holds no long string any more. If the client has had its time, it first
// drops that string, and so fails the command or the transaction. The batch must be empty.
func (c *conn) reviewTurn() {
	if c.turn.weight == 0 {
		return
	}
	// The next command of a pipeline waits for a turn of its own.
	queued, sending := c.tx.bytes > wire.LongArgBytes, c.reader.HasLongString() && !c.reader.BeforeFirstLongString()
	if queued || sending {
		if !c.turn.overdue(c.turn.since) {
			return
		}
		if queued {
			c.expireTransaction()
		}
		if c.reader.HasLongString() {
			c.reader.SkipCommand(errTooSlow)
		}
	}
	c.turn.end()
}
