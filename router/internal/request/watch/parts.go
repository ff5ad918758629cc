package watch

import (
	"slices"
	"sort"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/keys"
	"github.com/miruvor/miruvor/shard/partition"
)

// part is a watch's progress in one hash range, which lies within one shard. The lock watch.mu guards the part.
//
// One cursor reads the shard's changes for all watches. If the part has caught up, it is live, and the cursor adds
// each new change to the watch's queue. Otherwise the part is behind, and the watch itself takes the changes from the
// cursor's buffer. A live part falls behind when the watch's queue is full, so a cursor never waits for a watch.
type part struct {
	// mark holds the hash range, and the watch's position in that range's changes. Every matching change up to that
	// position is queued or sent.
	mark
	cursor *cursor // reads the shard's changes; nil before watch.bind, and after the cursor has stopped
	live   bool
	// verified is set once a store has confirmed that the watch can continue from this position. A position from a
	// resume token may be too old, or refer to changes that the shard has lost in a recovery.
	verified bool
	// listed keeps this hash range from being added to watch.ahead twice. That list holds the ranges in which the
	// watch may be ahead of the shard's shared reader.
	listed bool
	// A starting watch tells its client when it has caught up. "until" is the shard version that it must first reach
	// in this hash range.
	//
	// Up to that version, the watch examines all of the shard's changes itself. It cannot rely on being notified,
	// because the change with that version may be to a key that it does not watch.
	until uint64
}

// reached returns how far the watch has come in this hash range's history of changes. A watch that has caught up
// (p.live) is told only of changes to its own keys. But it has implicitly passed all other changes too, up to the
// position of the shard's reader, p.cursor.
func (p *part) reached() position {
	if p.live {
		return later(p.position, *p.cursor.position.Load())
	}
	return p.position
}

// A watch can be briefly ahead of a shard's cursor, which reads the shard's changes for all watches. w.ahead lists
// the hash ranges where that may be so. reviewAhead drops the ranges where it is no longer so. While the list is
// empty, resume tokens are cheaper to build. The caller must hold mu.
func (w *watch) reviewAhead() {
	w.ahead = slices.DeleteFunc(w.ahead, func(p *part) bool {
		p.listed = p.live && p.reached() != *p.cursor.position.Load()
		return !p.listed
	})
}

// Resume tokens normally use the position of each shard's cursor, which reads the shard's changes for all watches.
// But a watch can be ahead of a cursor, for example while the cursor is handing out a batch. noteAhead records this
// for the hash range p, so that tokens use the watch's own position.
//
// A range that is still catching up needs no such record. The caller must hold mu.
func (w *watch) noteAhead(p *part) {
	if !p.listed {
		p.listed = true
		w.ahead = append(w.ahead, p)
	}
}

// cut splits a watch's hash ranges ("parts") at the boundaries of "ranges". For example, the part 0-99 and the ranges
// 0-49 and 50-199 give the pieces 0-49 and 50-99. The callback gets each piece, and the index of the range that
// contains it.
//
// The ranges must cover all parts. Call watch.unbind on the parts first, to detach them from their shards' readers.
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

// bind connects the watch to its shards. Each shard has one cursor, which reads its changes for all watches. bind
// attaches each of the watch's hash ranges to the right cursor, and divides a range if its shard has split.
//
// The optional callback can replace the ranges (w.parts) first, for example to set their starting positions.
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

// unbind detaches hash ranges of the watch from the cursors that read their changes. The ranges keep their positions.
// The caller must hold mu.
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

// fallBehind marks a hash range of the watch as lagging. New changes are no longer pushed to it, and the watch must
// catch up from the given position. The caller must hold mu.
func (w *watch) fallBehind(p *part, at position) {
	p.position = at
	p.live = false
	w.behind++
}

// partsIn returns the watch's hash ranges that overlap the given range. The caller must hold mu.
func (w *watch) partsIn(hashes partition.Range) []part {
	first := sort.Search(len(w.parts), func(i int) bool { return w.parts[i].hashes.Last >= hashes.First })
	end := first
	for end < len(w.parts) && w.parts[end].hashes.First <= hashes.Last {
		end++
	}
	return w.parts[first:end]
}

// partAt returns the watch's hash range that contains a hash, as a slice of at most one element. Most ranges are
// equally wide, so it first computes the likely index from the hash, and searches only if that is wrong.
func (w *watch) partAt(hash partition.Hash) []part {
	if i := uint64(hash) * uint64(len(w.parts)) >> 32; len(w.parts) > 0 && w.parts[i].hashes.Contains(hash) {
		return w.parts[i : i+1]
	}
	return w.partsIn(partition.Range{First: hash, Last: hash})
}

// offer adds a new change to the watch's queue. It is called by c, the shared reader of the shard's changes. It
// ignores the change in three cases:
//   - The watch does not read this hash through c.
//   - The watch is still catching up, and will find the change by itself.
//   - The watch has already passed the change.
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
			// Wake the watch so that it catches up. Otherwise it could sleep without noticing that it has just fallen
			// behind.
			w.notify()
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

// goLive checks whether the watch has caught up in the hash range p. If so, the range becomes live: the shard's
// reader (cursor) adds new changes directly to the watch's queue.
//
// "at" is how far the cursor has read, or nil if the store has not answered it yet. The caller holds the cursor's
// lock.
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

// skipTo moves a lagging watch forward in the change history of the hash range p. Call it when a store has confirmed
// that there are no changes between the watch's position and "at".
func (w *watch) skipTo(p *part, at position) {
	w.mu.Lock()
	defer w.mu.Unlock()
	p.position = later(p.position, at)
	p.verified = true
}

// leave detaches the watch from a cursor that has stopped reading a shard's changes. It wakes the watch, which then
// attaches to a new cursor.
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

// catchUp adds missed changes to the watch's queue, up to about "room" bytes. If a hash range has no missed changes
// left, the watch starts to receive its new changes directly. If the result "more" is true, the caller should call
// again without waiting.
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
	w.turn++ // start with another hash range each time, so that none is starved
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

// replay searches batches of missed changes for the watch's keys, and adds the matches to the watch's queue. It
// advances the watch's position in the hash range p accordingly. It stops after queueing about "room" bytes, and
// returns the unused room.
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
