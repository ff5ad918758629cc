package resp

import (
	"fmt"
	"time"

	"github.com/miruvor/miruvor/internal/budget"
	"github.com/miruvor/miruvor/internal/keyspace"
	"github.com/miruvor/miruvor/router/internal/redis/commands"
	"github.com/miruvor/miruvor/router/internal/redis/wire"
)

// This file charges the memory of a command's requests and their responses. The protocol reader charges the bytes of
// the command itself, and the reply writer needs no more than its buffer.

const (
	errTooManyKeys     = "ERR so many keys need more memory than this router has for commands: send fewer at once, or raise --redis-max-held-bytes"
	errIdleTransaction = "ERR it was idle for %v while other clients needed its memory: send it without pauses"
)

// fullKeyBytes is the most memory that a copy of a declared key with its database prefix takes, in addition to the
// key's own length.
const fullKeyBytes = 128

// chargePlan charges the memory of the requests that a command will become. It estimates their number from the
// command's keys, and returns the error reply or "".
func (c *conn) chargePlan(cmd *command, q *wire.Command) string {
	held, keys := &q.Bytes, cmd.countKeys(q.Args)
	switch {
	case cmd.runsQueue && c.tx.expired:
		return fmt.Sprintf(errIdleTransaction, c.server.config.CommandTimeout)
	case cmd.runsQueue:
		held = &c.tx.bytes
		for _, in := range c.tx.queue {
			keys += max(1, in.cmd.countKeys(in.args))
		}
	case cmd.runsScript && c.database.Keyspace != (keyspace.Keyspace{}):
		keys = (len(cmd.keysOf(q.Args))*fullKeyBytes + commands.ArgBytes(cmd.keysOf(q.Args))) / requestBytes
	case cmd.Summarize != nil && !c.tx.open:
		return "" // planMultiKey charges the memory, or runs the command in chunks
	}
	// The command of an unauthenticated caller is not planned, and so needs no memory for requests.
	if keys <= ownRequests || c.caller.Err() != nil {
		return ""
	}
	return c.chargeKeys(held, keys)
}

// chargeKeys charges the memory of one request per key, and adds it to the command's total in *held.
func (c *conn) chargeKeys(held *int, keys int) string {
	total := *held + keys*requestBytes
	switch {
	case int64(total) > c.server.budget.Max:
		return errTooManyKeys
	case !c.server.budget.TryGrow(*held, total):
		return wire.ErrTooMuchHeld
	}
	*held = total
	return ""
}

// takesWhole reports whether a command with this many keys may be planned at once instead of in chunks. If so, memory
// may have been reserved, and the caller must add the command to the batch.
func (b *batch) takesWhole(keys int) bool {
	return keys <= ownRequests || keys <= maxBatchRequests && b.reserve(keys)
}

// reserve reserves memory for more requests until the batch has run, and reports whether it could.
func (b *batch) reserve(requests int) bool {
	missing := len(b.refs) + requests - ownRequests - b.reserved
	if missing <= 0 {
		return true
	}
	// Reserve for several requests at once, so that a pipeline seldom touches the shared counter of b.buffers.
	missing = max(missing, ownRequests)
	if !b.buffers.TryAcquire(missing * requestBytes) {
		return false
	}
	b.reserved += missing
	return true
}

// hold charges n bytes of memory for the values in a slot's response, and reports whether it could. It may run on any
// goroutine.
func (b *batch) hold(s *slot, n int) bool {
	if n == 0 {
		return true
	}
	if n <= budget.FreeBytes {
		switch small := b.small.Add(int64(n)); {
		case small <= budget.FreeBytes:
			return true
		case small <= maxFreeBytes && b.buffers.TryAcquire(n):
			s.held, s.heldIn = n, b.buffers
			return true
		}
	}
	if s.Write { // A write's response must not be dropped, because it has the only copy of the replaced value.
		b.budget.ForceAcquire(n)
	} else if !b.budget.TryAcquire(n) {
		return false
	}
	s.held, s.heldIn = n, b.budget
	return true
}

// returningWrites limits the writes of a batch that return values, such as GETDEL. Their responses cannot be dropped
// for lack of memory, and their size is not known in advance. So a connection starts with a low limit, and adapts it
// to the size of the responses that it has seen.
type returningWrites struct {
	count int
	extra int // how many such writes a batch may have in addition to minReturningWrites
}

func (req *batchRequest) returnsValues() bool { return req.Write && (req.HasPrevious || req.WholeTag) }

func (r *returningWrites) full() bool { return r.count >= minReturningWrites+r.extra }

// adapt sets the next batch's limit on writes that return values, from the size of this batch's responses.
func (r *returningWrites) adapt(answered []*slot) {
	if r.count == 0 {
		return
	}
	largest := 1
	for _, s := range answered {
		if s.returnsValues() {
			largest = max(largest, s.held)
		}
	}
	const growth = 8
	r.extra = min(max(r.extra, growth*r.count), maxFreeBytes/largest)
	r.count = 0
}

// holdsMemory reports whether releaseIdleMemory may have something to free.
func (c *conn) holdsMemory() bool {
	return c.reader.Grown() || max(cap(c.batch.calls), cap(c.batch.refs), len(c.batch.slots)) > 2*ownRequests ||
		budget.Cost(c.tx.bytes) > 0
}

// releaseIdleMemory frees the buffers of a connection that waits for its next command. It also expires a large
// transaction that has been idle for long, but only while memory is scarce.
func (c *conn) releaseIdleMemory() {
	c.reader.Trim()
	c.batch.trim()
	c.planner.Requests = nil
	idle := time.Since(time.UnixMilli(c.active.Load()))
	if budget.Cost(c.tx.bytes) > 0 && idle >= c.server.config.CommandTimeout && c.server.budget.Scarce() {
		c.expireTransaction()
	}
}

// trim frees the slices and the map that an empty batch keeps for reuse.
func (b *batch) trim() {
	b.calls, b.refs = nil, nil
	b.slots, b.responses = nil, nil
	b.byKey = map[uint64]*slot{}
}
