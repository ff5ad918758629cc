package resp

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/miruvor/miruvor/router/internal/redis/wire"
)

// tickets lets the commands that move long strings wait for memory in the order of their arrival (C44).
//
// A few such commands fill the budget, and each takes its memory in steps. If all started at once, each would get a
// part and then fail. So a connection first takes a ticket, whose weight is all the memory that its command may need.
// The ticket reserves nothing in the budget. It only keeps the sum of those needs below the budget's limit.
//
// Invariants:
//
//   - A connection that has a ticket never waits for another one, so there is no deadlock.
//   - While others wait, a client has Config.CommandTimeout to send or receive its string, or to end its MULTI.
type tickets struct {
	weights  *semaphore.Weighted
	capacity int64
	timeout  time.Duration
	waiting  atomic.Int64
}

func newTickets(c *Config) *tickets {
	capacity := c.MaxHeldBytes - c.MaxHeldBytes/4 // the rest is for all other commands
	return &tickets{weights: semaphore.NewWeighted(capacity), capacity: capacity, timeout: c.CommandTimeout}
}

// ticket is a connection's share of the [tickets]. The connection's goroutine owns it.
type ticket struct {
	of     *tickets
	weight int64
	// since is when the client's time to send its string began.
	since time.Time
	// replyBegan is when its time to read the present reply began. It is zero between replies.
	replyBegan time.Time
}

var errTooSlow = errors.New("ERR the client is too slow for a string of this size, and others wait for its memory: use a faster connection, or smaller values")

// take ends the present ticket and waits for a new one. It returns false if that takes too long.
func (t *ticket) take(ctx context.Context, bytes int) bool {
	t.end()
	ctx, cancel := context.WithTimeout(ctx, ticketWaitFactor*t.of.timeout)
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

func (t *ticket) end() {
	if t.weight > 0 {
		t.of.weights.Release(t.weight)
		*t = ticket{of: t.of}
	}
}

func (t *ticket) overdue(began time.Time) bool {
	return !began.IsZero() && t.of.waiting.Load() > 0 && time.Since(began) > t.of.timeout
}

func (t *ticket) beginReply() {
	if t.weight > 0 {
		t.replyBegan = time.Now()
	}
}

func (t *ticket) endReply() { t.replyBegan = time.Time{} }

// awaitTicket delays reading a long string. The further ones of a command or transaction share the ticket of the first.
func (c *conn) awaitTicket() {
	factor := longWriteFactor
	if c.reader.Restores() {
		factor = restoreFactor
	}
	if c.ticket.weight == 0 && !c.ticket.take(c.ctx, factor*c.reader.Announced) {
		c.reader.SkipCommand(wire.ErrTooMuchHeld)
	}
	c.reader.Milestones++ // the client has not caused the wait
}

// reviewTicket ends the connection's ticket once it holds no long string any more. If the client has had its time, it first
// drops that string, and so fails the command or the transaction. The batch must be empty.
func (c *conn) reviewTicket() {
	if c.ticket.weight == 0 {
		return
	}
	// The next command of a pipeline waits for a ticket of its own.
	queued, sending := c.tx.bytes > wire.LongArgBytes, c.reader.HasLongString() && !c.reader.BeforeFirstLongString()
	if queued || sending {
		if !c.ticket.overdue(c.ticket.since) {
			return
		}
		if queued {
			c.expireTransaction()
		}
		if c.reader.HasLongString() {
			c.reader.SkipCommand(errTooSlow)
		}
	}
	c.ticket.end()
}
