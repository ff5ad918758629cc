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

// cursor reads the changes of one shard on behalf of all watches of the router. It requests one page at a time, and
// queues each change for the matching watches that are live (caught up) in this shard.
//
// Invariant: the field position advances only after the changes up to it are queued, and both happen under mu. So a
// watch that joins under mu misses nothing, and a live watch is never behind the cursor's position.
type cursor struct {
	hub      *Hub
	hashes   partition.Range
	ctx      context.Context // cancelled when the cursor is stopped
	cancel   context.CancelFunc
	users    atomic.Int64             // counts the parts of watches that use this cursor
	position atomic.Pointer[position] // nil before the first page

	mu          sync.Mutex
	ring        ring
	backfilling bool
	// waiters holds the watches to wake when the cursor gets its first position, or when a call of the method
	// backfill ends.
	waiters map[*watch]struct{}

	// Only the goroutine of cursor.run uses the following fields.
	matches     []*watch
	round       uint64 // the value of Hub.round that the cursor last saw
	passedBytes int64  // the bytes of changes read since Hub.round last changed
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
		got, d := c.hub.fetch(c.ctx, c.hashes, &kvpb.FeedPageRequest{After: after, Hint: hint, WaitMs: uint32(pageWait.Milliseconds())})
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

// publish queues the changes of a page for their watches.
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
		at, hash := position{p.reached.generation, rest.Version}, partition.Of(change.Key)
		var whole, bare *event
		for _, w := range c.matches {
			e := &whole
			if w.keysOnly {
				e = &bare
			}
			if *e == nil {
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

// countPassed counts the bytes of changes that the cursor has read since all watches last got a resume token. Once
// the count reaches idleTokenBytes, it tells the hub that idle watches need new tokens.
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
		// Stop this cursor. Its watches will attach to new cursors, and the stores will check the position of each
		// watch separately.
		c.retire()
	default:
		for _, w := range c.hub.index.all() {
			w.failIfBound(c, d)
		}
		pause(c.ctx, busyPause)
	}
}

// retire stops the cursor, and detaches all watches from it.
func (c *cursor) retire() {
	c.hub.unlist(c, true)
	c.mu.Lock()
	c.cancel()
	c.mu.Unlock()
	for _, w := range c.hub.index.all() {
		w.leave(c)
	}
}

// join switches a watch's part (its progress in one hash range) to live delivery if the part has caught up with the
// cursor. Otherwise it returns the next pages that the part must replay. If those pages are not available yet, it
// returns nil, and the watch is woken later.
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

// backfill fetches from the store the page of changes that follows the position of a lagging watch. The store also
// verifies that position.
func (c *cursor) backfill(w *watch, p *part, from position, verified bool) {
	r := &kvpb.FeedPageRequest{After: from.message()}
	if verified {
		// These changes exist already, so the request waits only at a deposed leader that lacks them.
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

// wakeWaiters notifies and forgets all waiting watches. The caller must hold mu.
func (c *cursor) wakeWaiters() {
	for w := range c.waiters {
		w.notify()
	}
	clear(c.waiters)
}
