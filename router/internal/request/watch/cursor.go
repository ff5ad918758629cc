package watch

import (
	"context"
	"math"
	"math/rand/v2"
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
//
// Invariant: c.filter covers every watch that has caught up (F29). A watch catches up only under mu and while it is
// covered, and each later filter is chosen under mu from interests that include the watch.
type cursor struct {
	hub    *Hub
	id     uint64    // names the cursor at the stores
	own    *interest // of the bound watches that have one hash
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
	// filter is that of the latest request. Only cursor.run changes it, and may read it without the lock.
	filter  *keys.Filter
	union   union
	abandon context.CancelFunc // gives up the latest request; nil if that does not wait
	// waiters holds the lagging watches that are waiting for a response from the store. They are woken by the
	// cursor's first response, by a change of its filter, and whenever cursor.backfill has fetched missed changes.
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
	c := &cursor{hub: h, id: rand.Uint64() | 1, own: newInterest(), hashes: hashes, waiters: map[*watch]struct{}{}}
	c.ctx, c.cancel = context.WithCancel(h.running)
	return c
}

func (c *cursor) release() { c.users.Add(-1) }

func (c *cursor) retired() bool { return c.ctx.Err() != nil }

func (c *cursor) run() {
	var last *kvpb.FeedPageResponse
	for used := time.Now(); !c.retired(); {
		if c.users.Load() > 0 {
			used = time.Now()
		} else if time.Since(used) > lingerTime && c.hub.unlist(c, false) {
			c.cancel()
			return
		}
		got, d := c.fetchAfter(last)
		if d == nil {
			d = c.publish(last, got)
		}
		if d != nil {
			c.handleFailure(d)
			continue
		}
		last = got
		if d := c.pace.pauseAfter(len(got.Changes), c.hub.pageBytes(), time.Now()); d > 0 {
			pause(c.ctx, d)
		}
	}
}

// fetchAfter gets the page after the last response, which is nil at first. A request that replaces an abandoned one has
// only the rest of its time, so that new watches cannot keep the others from learning of an outage.
func (c *cursor) fetchAfter(last *kvpb.FeedPageResponse) (*kvpb.FeedPageResponse, *kvpb.ErrorDetail) {
	began := time.Now()
	for abandoned := 0; ; abandoned++ {
		wait := pageWait - time.Since(began)
		if abandoned >= maxAbandoned {
			wait = 0
		}
		ctx, cancel := context.WithCancel(c.ctx)
		got, d := c.hub.fetchUntil(ctx, c.hashes, c.nextRequest(last, wait, cancel), began.Add(c.hub.config.Timeout))
		wasAbandoned := d != nil && ctx.Err() != nil && !c.retired()
		cancel()
		if !wasAbandoned {
			return got, d
		}
	}
}

// nextRequest returns the request for the page after the last response. If the request may wait at the store, a watch
// that its filter does not cover can abandon it.
func (c *cursor) nextRequest(last *kvpb.FeedPageResponse, wait time.Duration, abandon context.CancelFunc) *kvpb.FeedPageRequest {
	r := &kvpb.FeedPageRequest{After: last.GetReached(), Hint: last.GetHint(), KeepValues: c.valueUsers.Load() > 0, Cursor: c.id}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.abandon = nil
	if wait > 0 {
		r.WaitMs, c.abandon = uint32(wait.Round(time.Millisecond).Milliseconds()), abandon
	}
	var filter *keys.Filter
	if last != nil {
		filter = c.wanted()
	}
	if filter != c.filter {
		c.filter = filter
		c.wakeWaiters()
	}
	r.Filter = filterMessage(filter)
	return r
}

// wanted returns a filter that covers all watches that are bound to the cursor. The caller must hold mu.
func (c *cursor) wanted() *keys.Filter { return c.union.of(c.hub.wide.current(), c.own.current()) }

func filterMessage(f *keys.Filter) *kvpb.FeedFilter {
	if f == nil {
		return nil
	}
	return &kvpb.FeedFilter{Prefixes: f.Prefixes, Root: f.Root}
}

// publish takes a store's response with new changes, and queues each change for the watches of its key.
func (c *cursor) publish(last, got *kvpb.FeedPageResponse) *kvpb.ErrorDetail {
	after := last.GetReached()
	p := page{after: positionOf(after), reached: positionOf(got.Reached), changes: got.Changes, filter: c.filter}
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
	passed := uint64(len(p.changes))
	if got.RecordedBytes > last.RecordedBytes {
		passed = got.RecordedBytes - last.RecordedBytes
	}
	c.countPassed(int64(passed))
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
func (c *cursor) countPassed(bytes int64) {
	if round := c.hub.round.Load(); round != c.round {
		c.round, c.passedBytes = round, 0
	}
	c.passedBytes += bytes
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
//   - If the cursor's filter does not cover the watch, join returns nil, and the watch is woken when it does.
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
	if !c.filter.Covers(w.selection.filter) {
		c.waiters[w] = struct{}{}
		if c.abandon != nil {
			c.abandon()
		}
		return nil
	}
	at := c.position.Load()
	from, verified, live := w.goLive(p, at)
	if live {
		return nil
	}
	if next := c.ring.after(from, w.selection.filter); len(next) > 0 {
		return next
	}
	c.waiters[w] = struct{}{}
	if !c.backfilling && (at != nil || !verified) {
		c.backfilling = true
		go c.backfill(w, p, from, verified, c.wanted())
	}
	return nil
}

// backfill asks the store for the next batch of changes that a lagging watch has missed, starting after "from". If
// the store can no longer continue from that position, backfill fails the watch.
func (c *cursor) backfill(w *watch, p *part, from position, verified bool, filter *keys.Filter) {
	r := &kvpb.FeedPageRequest{After: from.message(), Filter: filterMessage(filter)}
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
		c.ring.older.add(page{after: from, reached: reached, changes: got.Changes, filter: filter}, share, maxOlderPages)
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
