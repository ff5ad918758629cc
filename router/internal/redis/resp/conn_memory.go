package resp

import (
	"fmt"

	"github.com/miruvor/miruvor/internal/budget"
	"github.com/miruvor/miruvor/internal/keyspace"
	"github.com/miruvor/miruvor/internal/redislimit"
	"github.com/miruvor/miruvor/router/internal/redis/commands"
	"github.com/miruvor/miruvor/router/internal/redis/wire"
)

// This file counts a command's store requests and their responses against the server's memory limits. The bytes of
// the command itself are counted by wire.Reader. Writing a reply needs no memory beyond the writer's buffer.

var errTooManyKeys = redislimit.Memory.Errorf(
	"ERR so many keys need more memory than this router has for commands: send fewer at once, or raise --redis-max-held-bytes")

const errIdleTransaction = "ERR it was idle for %v while other clients needed its memory: send it without pauses"

// fullKeyBytes is the maximum memory overhead of each key in a script's KEYS, in addition to the key's own bytes. The
// overhead arises because the keys are copied in order to add the database prefix.
const fullKeyBytes = 128

// chargePlan reserves memory for a command's store requests before they are built. It estimates their number from the
// command's keys, and returns the error reply or nil.
func (c *conn) chargePlan(cmd *command, q *wire.Command) error {
	held, keys := &q.Bytes, cmd.countKeys(q.Args)
	switch {
	case cmd.runsQueue && c.tx.expired:
		return fmt.Errorf(errIdleTransaction, c.server.config.CommandTimeout)
	case cmd.runsQueue:
		held = &c.tx.bytes
		for _, in := range c.tx.queue {
			keys += max(1, in.cmd.countKeys(in.args))
		}
	case cmd.runsScript && c.database.Keyspace != (keyspace.Keyspace{}):
		keys = (len(cmd.keysOf(q.Args))*fullKeyBytes + commands.ArgBytes(cmd.keysOf(q.Args))) / requestBytes
	case cmd.Summarize != nil && !c.tx.open:
		// Reserve nothing here for a command such as MGET. planMultiKey will reserve the memory for its requests, or
		// run the command in small parts.
		return nil
	}
	// Reserve no memory in two cases. A command with few keys needs no reservation. And if authentication has failed,
	// the command will be refused before any requests are built.
	if keys <= ownRequests || c.caller.Err() != nil {
		return nil
	}
	return c.chargeKeys(held, keys)
}

// chargeKeys reserves memory for one store request per key, and returns the error reply or nil. On success it adds
// those bytes to *held, the memory that the command holds.
func (c *conn) chargeKeys(held *int, keys int) error {
	total := *held + keys*requestBytes
	switch {
	case int64(total) > c.server.budget.Max:
		return errTooManyKeys
	case !c.server.budget.TryGrow(*held, total):
		return wire.ErrTooMuchHeld
	}
	*held = total
	return nil
}

// takesWhole reports whether a command with this many keys fits into the batch without being split. If so, it
// reserves any memory that the command's requests need. The caller must then add the command, because only running
// the batch releases this memory.
func (b *batch) takesWhole(keys int) bool {
	return keys <= ownRequests || (keys <= maxBatchRequests && b.reserve(keys))
}

// reserve tries to reserve memory for the given number of further requests, and reports whether it could. The memory
// is released when the batch has run.
func (b *batch) reserve(requests int) bool {
	missing := len(b.refs) + requests - ownRequests - b.reserved
	if missing <= 0 {
		return true
	}
	// Reserve for several requests at once. That reduces contention on b.buffers, which all connections share.
	missing = max(missing, ownRequests)
	if !b.buffers.TryAcquire(missing * requestBytes) {
		return false
	}
	b.reserved += missing
	return true
}

// hold reserves n bytes of memory for the values that a store has returned for the request in s, and reports whether
// it could. It may run on any goroutine.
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
	// Keep the response of a write such as GETDEL even if memory is short. It has the only copy of the old value.
	// Likewise, a read cannot be repeated after the writes that shared its request.
	if s.Write || b.order.run.wrote {
		b.budget.ForceAcquire(n)
	} else if !b.budget.TryAcquire(n) {
		return false
	}
	s.held, s.heldIn = n, b.budget
	return true
}

// returningWrites limits how many value-returning writes, such as GETDEL, one batch may hold. The router must keep
// such a value even if memory is short, because no other copy is left. The sizes of the values are not known in
// advance. So the limit starts low, and adapts to the sizes seen so far.
type returningWrites struct {
	count int
	extra int // extra raises the batch's limit on writes such as GETDEL: the limit is minReturningWrites + extra.
}

func (req *batchRequest) returnsValues() bool { return req.Write && (req.HasPrevious || req.WholeTag) }

func (r *returningWrites) full() bool { return r.count >= minReturningWrites+r.extra }

// adapt sets how many value-returning writes the next batch may hold. The smaller this batch's responses were, the more
// it allows.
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
	if budget.Cost(c.tx.bytes) > 0 && c.idleFor() >= c.server.config.CommandTimeout && c.server.budget.Scarce() {
		c.expireTransaction()
	}
}

// trim frees the slices and the map that an empty batch keeps for reuse.
func (b *batch) trim() {
	b.calls, b.refs = nil, nil
	b.slots, b.responses = nil, nil
	b.byKey = map[uint64]*slot{}
}
