package watch

import (
	"context"
	"math"
	"sync"
	"sync/atomic"
	"time"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/keys"
	"github.com/miruvor/miruvor/shard/partition"
)

// cursor reads the changes of one shard on behalf of all watches of the router. It requests one page at a time. It
// queues each change for the matching watches that have caught up with this shard.
//
// Invariant: c.position advances only after the changes up to it are queued, and both happen under mu. So a watch
// that joins under mu misses nothing, and a watch that has caught up is never behind the cursor's position.
type cursor struct {
	hub    *Hub
	hashes partition.Range
	ctx    context.Context // cancelled when the cursor is stopped
	cancel context.CancelFunc
	// users is the cursor's reference count. A watch adds one reference for each hash range that it reads through
	// this cursor.
	users atomic.Int64
	// valueUsers counts the references of watches for which the shard must keep values (F24).
	valueUsers atomic.Int64
	position   atomic.Pointer[position] // how far the shard's changes are read; nil before the first response

	mu          sync.Mutex
	ring        ring
	backfilling bool
	// waiters holds the lagging watches that are waiting for a response from the store. They are woken by the
	// cursor's first response, and whenever cursor.backfill has fetched missed changes.
	waiters map[*watch]struct{}

	// Only the goroutine of cursor.run uses the following fields.
	matches []*watch
	// round is the cursor's copy of the counter Hub.round, which increases whenever all watches are sent a resume
	// token. When the cursor sees an increase, it resets passedBytes.
	round       uint64
	passedBytes int64 // bytes of changes read since all watches were last sent a resume token
	pace        pace
}

func newCursor(h *Hub, hashes partition.Range) *cursor {
	c := &cursor{hub: h, hashes: hashes, waiters: map[*watch]struct{}{}}
	c.ctx, c.cancel = context.WithCancel(h.running)
	return c
}

func (c *cursor) release() { c.users.Add(-1) }

func (c *cursor) retired() bool { return c.ctx.Err() != nil }

func (c *cursor) run() {
	var after *kvpb.FeedPosition
	var hint uint64
	for used := time.Now(); !c.retired(); {
		if c.users.Load() > 0 {
			used = time.Now()
		} else if time.Since(used) > lingerTime && c.hub.unlist(c, false) {
			c.cancel()
			return
		}
		ask := &kvpb.FeedPageRequest{After: after, Hint: hint, WaitMs: uint32(pageWait.Milliseconds()), KeepValues: c.valueUsers.Load() > 0}
		got, d := c.hub.fetch(c.ctx, c.hashes, ask)
		if d == nil {
			d = c.publish(after, got)
		}
		if d != nil {
			c.handleFailure(d)
			continue
		}
		after, hint = got.Reached, got.Hint
		if d := c.pace.pauseAfter(len(got.Changes), c.hub.pageBytes(), time.Now()); d > 0 {
			pause(c.ctx, d)
		}
	}
}

// publish takes a store's response with new changes, and queues each change for the watches of its key.
func (c *cursor) publish(after *kvpb.FeedPosition, got *kvpb.FeedPageResponse) *kvpb.ErrorDetail {
	p := page{after: positionOf(after), reached: positionOf(got.Reached), changes: got.Changes}
	if after != nil && p.reached == p.after {
		return nil
	}
	share := c.hub.ringShare()
	c.mu.Lock()
	defer c.mu.Unlock()
	if d := c.distribute(&p); d != nil {
		return d
	}
	c.position.Store(&p.reached)
	if after == nil {
		c.wakeWaiters()
		return nil
	}
	c.ring.live.add(p, share, math.MaxInt)
	c.countPassed(len(p.changes))
	return nil
}

func (c *cursor) distribute(p *page) *kvpb.ErrorDetail {
	x := c.hub.index
	x.mu.RLock()
	defer x.mu.RUnlock()
	var change keys.Change
	for rest := (keys.Page{Bytes: p.changes}); len(rest.Bytes) > 0; {
		if err := rest.Next(&change); err != nil {
			return malformedPage(c.hashes, err)
		}
		c.matches = x.match(c.matches[:0], change.Key)
		if len(c.matches) == 0 {
			continue
		}
		c.pace.wanted = true
		at, hash := position{p.reached.history, rest.Version}, partition.Of(change.Key)
		var whole, bare *event
		for _, w := range c.matches {
			e := &whole
			if w.keysOnly {
				e = &bare
			}
			if *e == nil && !w.wholeCommits {
				*e = newEvent(&change, at.version, w.keysOnly)
			}
			w.offer(c, hash, at, *e)
		}
		clear(c.matches)
	}
	return nil
}

func malformedPage(hashes partition.Range, err error) *kvpb.ErrorDetail {
	return kvpb.Detail(kvpb.Reason_REASON_FAULT, "the shard of the hashes %v sent a malformed page of changes: %v", hashes, err)
}

// countPassed adds up the bytes of changes that the shard has produced since all watches last got a resume token.
// When the sum reaches idleTokenBytes, it asks the Hub to send new tokens. Otherwise the tokens of idle watches would
// expire, because a shard keeps only its recent changes.
func (c *cursor) countPassed(bytes int) {
	if round := c.hub.round.Load(); round != c.round {
		c.round, c.passedBytes = round, 0
	}
	c.passedBytes += int64(bytes)
	if c.passedBytes >= idleTokenBytes {
		c.hub.passedBytes.Store(c.passedBytes)
	}
}

func (c *cursor) handleFailure(d *kvpb.ErrorDetail) {
	switch {
	case c.retired():
	case d.Reason == kvpb.Reason_REASON_EPOCH_STALE, d.Reason == kvpb.Reason_REASON_HISTORY_GONE:
		// Stop this cursor if the shard's epoch has changed, or if the shard no longer has the requested changes.
		// Each watch then moves to a new cursor, and continues from its own position. It fails only if a store
		// refuses that position.
		c.retire()
	default:
		for _, w := range c.hub.index.all() {
			w.failIfBound(c, d)
		}
		pause(c.ctx, busyPause)
	}
}

// retire stops reading the shard's changes, and detaches all watches from this cursor.
func (c *cursor) retire() {
	c.hub.unlist(c, true)
	c.mu.Lock()
	c.cancel()
	c.mu.Unlock()
	for _, w := range c.hub.index.all() {
		w.leave(c)
	}
}

// join helps a lagging watch to catch up with this cursor. p is the watch's progress in the cursor's shard.
//   - If the watch has caught up, join subscribes it to new changes, and returns nil.
//   - If the missed changes are in memory, join returns the next pages of them.
//   - Otherwise join returns nil, and the watch is woken when the store has sent more changes.
func (c *cursor) join(w *watch, p *part) []page {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.retired() {
		w.leave(c)
		return nil
	}
	at := c.position.Load()
	from, verified, live := w.goLive(p, at)
	if live {
		return nil
	}
	if next := c.ring.after(from); len(next) > 0 {
		return next
	}
	c.waiters[w] = struct{}{}
	if !c.backfilling && (at != nil || !verified) {
		c.backfilling = true
		go c.backfill(w, p, from, verified)
	}
	return nil
}

// backfill asks the store for the next batch of changes that a lagging watch has missed, starting after "from". If
// the store can no longer continue from that position, backfill fails the watch.
func (c *cursor) backfill(w *watch, p *part, from position, verified bool) {
	r := &kvpb.FeedPageRequest{After: from.message()}
	if verified {
		// If the position is known to be valid, let the store wait briefly for the changes after it. The current
		// leader has them, and answers at once. But the request may reach a former leader that lacks them. Without
		// the wait, its empty answers would cause a busy loop.
		r.WaitMs = uint32(busyPause.Milliseconds())
	}
	got, d := c.hub.fetch(c.ctx, c.hashes, r)
	c.hub.metrics.olderPages.Inc()
	switch {
	case c.retired():
	case d.GetReason() == kvpb.Reason_REASON_EPOCH_STALE:
		c.retire()
	case d != nil:
		w.fail(kvpb.Error(d))
	case len(got.Changes) == 0:
		w.skipTo(p, positionOf(got.Reached))
	}
	share := c.hub.ringShare()
	c.mu.Lock()
	defer c.mu.Unlock()
	if reached := positionOf(got.GetReached()); reached.version > from.version {
		c.ring.older.add(page{after: from, reached: reached, changes: got.Changes}, share, maxOlderPages)
	}
	c.backfilling = false
	c.wakeWaiters()
}

// wakeWaiters wakes the watches that were waiting for changes from the store, and empties that set. The caller must
// hold mu.
func (c *cursor) wakeWaiters() {
	for w := range c.waiters {
		w.notify()
	}
	clear(c.waiters)
}
