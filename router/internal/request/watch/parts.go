package watch

import (
	"slices"
	"sort"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/keys"
	"github.com/miruvor/miruvor/shard/partition"
)

// part is a watch's progress in one range of hashes, which lies within one shard. The lock watch.mu guards the part.
//
// A part is either live or behind. For a live part, the shard's cursor queues each change. For a part that is behind,
// the watch itself reads the changes from the pages that the cursor keeps, until the part has caught up. When the
// watch's queue is full, a live part falls behind, so a cursor never waits for a watch.
type part struct {
	// Every selected change up to the position is queued or sent.
	mark
	cursor *cursor // nil before watch.bind, and after the cursor has stopped
	live   bool
	// verified is set once a store has accepted the position. A position from a token may be too old, or from
	// another history.
	verified bool
	// listed is set while the part is in watch.ahead.
	listed bool
	// until is the version at which the initial state is complete, or at which a resumed watch has caught up. The
	// part does not switch to live delivery before that version, because a live part would not be told when its
	// cursor passes the version.
	until uint64
}

// reached returns the position of the part. For a live part it returns the cursor's position instead, if that is
// later.
func (p *part) reached() position {
	if p.live {
		return later(p.position, *p.cursor.position.Load())
	}
	return p.position
}

// reviewAhead removes from w.ahead the parts that are no longer ahead of their cursors. The caller must hold mu.
func (w *watch) reviewAhead() {
	w.ahead = slices.DeleteFunc(w.ahead, func(p *part) bool {
		p.listed = p.live && p.reached() != *p.cursor.position.Load()
		return !p.listed
	})
}

// noteAhead adds a part to w.ahead. It must be called whenever a live part may have got ahead of its cursor. The
// caller must hold mu.
func (w *watch) noteAhead(p *part) {
	if !p.listed {
		p.listed = true
		w.ahead = append(w.ahead, p)
	}
}

// cut splits the parts at the boundaries of the given ranges, which must cover all parts. The callback receives every
// resulting part and the index of its range. None of the parts may be bound to a cursor.
func cut(parts []part, ranges []partition.Range, each func(*part, int)) []part {
	pieces := make([]part, 0, len(parts)+len(ranges)-1)
	at := 0
	for _, p := range parts {
		for at < len(ranges) && ranges[at].Last < p.hashes.First {
			at++
		}
		for i := at; i < len(ranges) && overlaps(ranges[i], p.hashes); i++ {
			pieces = append(pieces, p)
			piece := &pieces[len(pieces)-1]
			piece.hashes = intersection(p.hashes, ranges[i])
			each(piece, i)
		}
	}
	return pieces
}

// bind attaches each part of the watch to the cursor of the part's shard. It divides a part whose shard has split. If
// the callback is not nil, bind first replaces the watch's parts with the callback's result.
func (w *watch) bind(prepare func([]part) []part) *kvpb.ErrorDetail {
	shards, d := w.hub.shards(w.selection.hashes)
	if d != nil {
		return d
	}
	cursors := make([]*cursor, len(shards))
	for i, hashes := range shards {
		cursors[i] = w.hub.acquire(hashes)
		defer cursors[i].release()
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.unbind(w.parts)
	if prepare != nil {
		w.parts = prepare(w.parts)
	}
	w.parts = cut(w.parts, shards, func(p *part, i int) {
		p.cursor = cursors[i]
		p.cursor.users.Add(1)
		p.listed = false
	})
	w.behind, w.unbound = len(w.parts), false
	w.cursors, w.ahead = nil, slices.Delete(w.ahead, 0, len(w.ahead))
	if len(w.parts) == len(cursors) && w.selection.hashes == partition.Whole {
		w.cursors = w.hub.share(cursors)
	}
	return nil
}

// unbind detaches parts from their cursors, and keeps their positions. The caller must hold mu.
func (w *watch) unbind(parts []part) {
	for i := range parts {
		p := &parts[i]
		if p.cursor == nil {
			continue
		}
		if p.live {
			w.fallBehind(p, p.reached())
		}
		p.cursor.release()
		p.cursor = nil
		w.unbound = true
	}
}

// fallBehind ends the live delivery of a part. The caller must hold mu.
func (w *watch) fallBehind(p *part, at position) {
	p.position = at
	p.live = false
	w.behind++
}

// partsIn returns the parts that have some of the hashes. The caller must hold mu.
func (w *watch) partsIn(hashes partition.Range) []part {
	first := sort.Search(len(w.parts), func(i int) bool { return w.parts[i].hashes.Last >= hashes.First })
	end := first
	for end < len(w.parts) && w.parts[end].hashes.First <= hashes.Last {
		end++
	}
	return w.parts[first:end]
}

// partAt returns the part that contains a hash, as a slice like that of partsIn. Most shards have the same size, so
// it first tries the index that equal sizes would give.
func (w *watch) partAt(hash partition.Hash) []part {
	if i := uint64(hash) * uint64(len(w.parts)) >> 32; len(w.parts) > 0 && w.parts[i].hashes.Contains(hash) {
		return w.parts[i : i+1]
	}
	return w.partsIn(partition.Range{First: hash, Last: hash})
}

// offer queues a change that the watch selects. It does so only if the part that contains the hash gets its changes
// live from the cursor c, and has not yet passed this change.
func (w *watch) offer(c *cursor, hash partition.Hash, at position, e *event) {
	w.mu.Lock()
	defer w.mu.Unlock()
	parts := w.partAt(hash)
	for i := range parts {
		switch p := &parts[i]; {
		case p.cursor != c || !p.live || at.version <= p.version:
		case w.queuedBytes >= maxQueueBytes:
			w.fallBehind(p, position{at.generation, at.version - 1})
			w.hub.metrics.overflows.Inc()
			w.notify() // The watch may have just seen that no part lags, and be about to sleep.
		default:
			p.position = at
			w.noteAhead(p)
			w.enqueue(e)
			w.notify()
		}
	}
}

// enqueue adds an event to the watch's queue. The caller must hold mu.
func (w *watch) enqueue(e *event) {
	w.queue = append(w.queue, e)
	w.queuedBytes += e.queuedBytes()
}

// goLive switches a part to live delivery unless the part is behind its cursor. The argument at is the cursor's
// position, or nil if the cursor has no position yet. The caller holds the cursor's lock.
func (w *watch) goLive(p *part, at *position) (from position, verified, live bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if at != nil && p.position == *at {
		p.verified = true
	}
	if at != nil && p.cursor != nil && p.verified && p.version >= max(at.version, p.until) {
		p.live = true
		w.behind--
		if p.position != *at {
			w.noteAhead(p)
		}
	}
	return p.position, p.verified, p.live
}

// skipTo advances a lagging part past a page that contains no changes.
func (w *watch) skipTo(p *part, at position) {
	w.mu.Lock()
	defer w.mu.Unlock()
	p.position = later(p.position, at)
	p.verified = true
}

// leave detaches the watch's parts from a cursor that has stopped.
func (w *watch) leave(c *cursor) {
	w.mu.Lock()
	defer w.mu.Unlock()
	parts := w.partsIn(c.hashes)
	for i := range parts {
		if parts[i].cursor == c {
			w.unbind(parts[i : i+1])
			w.notify()
		}
	}
}

func (w *watch) failIfBound(c *cursor, d *kvpb.ErrorDetail) {
	w.mu.Lock()
	parts := w.partsIn(c.hashes)
	bound := len(parts) > 0 && parts[0].cursor == c
	w.mu.Unlock()
	if bound {
		w.fail(kvpb.Error(d))
	}
}

// catchUp queues changes for the parts that lag behind their cursors. The argument room bounds the bytes that are
// queued. Parts that reach their cursors switch to live delivery. The first result is true if another call would find
// more to do at once.
func (w *watch) catchUp(room int) (more bool, d *kvpb.ErrorDetail) {
	w.mu.Lock()
	behind, unbound := w.behind, w.unbound
	w.mu.Unlock()
	if behind == 0 {
		return false, nil
	}
	if unbound {
		if d := w.bind(nil); d != nil {
			return false, d
		}
	}
	w.turn++ // rotates which part is served first
	for i := range w.parts {
		p := &w.parts[(w.turn+i)%len(w.parts)]
		w.mu.Lock()
		c, live := p.cursor, p.live
		w.mu.Unlock()
		if c == nil || live {
			continue
		}
		if next := c.join(w, p); len(next) > 0 {
			more = true
			if room, d = w.replay(p, next, room); d != nil {
				return false, d
			}
		}
	}
	return more, nil
}

// replay queues a lagging part's changes from the pages that follow the part's position. The argument room is how
// many bytes may be queued. The first result is how many of those bytes are left.
func (w *watch) replay(p *part, next []page, room int) (int, *kvpb.ErrorDetail) {
	w.mu.Lock()
	at := p.position
	w.mu.Unlock()
	var events []*event
	var change keys.Change
	for i := 0; i < len(next) && room > 0; i++ {
		rest := keys.Page{Bytes: next[i].changes}
		for len(rest.Bytes) > 0 && room > 0 {
			if err := rest.Next(&change); err != nil {
				return 0, malformedPage(p.hashes, err)
			}
			if rest.Version > at.version && w.selection.holds(change.Key) && p.hashes.Contains(partition.Of(change.Key)) {
				e := newEvent(&change, rest.Version, w.keysOnly)
				events = append(events, e)
				room -= e.queuedBytes()
				at = position{next[i].reached.generation, rest.Version}
			}
		}
		if len(rest.Bytes) == 0 {
			at = later(at, next[i].reached)
		}
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, e := range events {
		w.enqueue(e)
	}
	p.position = later(p.position, at)
	p.verified = true
	return room, nil
}
