package watch

import (
	"slices"
	"sort"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/keys"
	"github.com/miruvor/miruvor/shard/partition"
)

// part is a watch's progress in one hash range, which lies within one shard. It is guarded by watch.mu.
//
// A part is in one of two states:
//   - Live: it has caught up, and the cursor adds each new change to the watch's queue.
//   - Behind: the watch takes the changes from the cursor's buffer at its own pace.
//
// A cursor never waits for a watch. If the watch's queue is full, the cursor marks the part as behind.
type part struct {
	// mark holds the hash range, and the watch's position in that range's changes. Every matching change up to that
	// position is queued or sent.
	mark
	cursor *cursor // reads the shard's changes; nil before watch.bind, and after the cursor has stopped
	live   bool
	// verified is set once a store has confirmed that the watch can continue from this position. A position from a
	// resume token may be too old, or refer to changes that the shard has lost in a recovery.
	verified bool
	// rebound is set from the loss of a cursor until the next one has a position. The shard may have gone back between them.
	rebound bool
	// listed is true if this part is in the list watch.ahead, and prevents duplicates there.
	listed bool
	// The field "until" is the shard version that a starting watch must reach before it tells its client that it is
	// up to date.
	//
	// Up to that version, the watch looks through all of the shard's changes. If it received only the changes of its
	// own keys, it might never see that version.
	until uint64
}

// reached returns the watch's position in this hash range's history of changes.
//
// Once the watch has caught up (p.live), p.position advances only when a watched key changes. p.cursor also passes
// the shard's other changes, and may be further on. The later of the two positions then counts.
func (p *part) reached() position {
	if p.live {
		return later(p.position, *p.cursor.position.Load())
	}
	return p.position
}

// reviewAhead prunes the list w.ahead, because resume tokens are cheaper to build while that list is empty. It keeps
// only the hash ranges in which the watch is still ahead of the cursor. The caller must hold mu.
func (w *watch) reviewAhead() {
	w.ahead = slices.DeleteFunc(w.ahead, func(p *part) bool {
		p.listed = p.live && p.reached() != *p.cursor.position.Load()
		return !p.listed
	})
}

// noteAhead records that the watch may be ahead of p.cursor. This can happen because a cursor queues changes for the
// watches before it updates its position. Resume tokens must then use the watch's position instead of the cursor's.
//
// The call is needed only if p has caught up (p.live). The caller must hold mu.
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

// bind attaches each of the watch's hash ranges to the right cursor, and divides a range if its shard has split.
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
		if w.needsValues() {
			p.cursor.valueUsers.Add(1)
		}
		if !w.isWide() {
			p.cursor.own.add(&w.selection)
		}
		p.listed = false
	})
	w.behind, w.unbound = len(w.parts), false
	w.cursors, w.ahead = nil, slices.Delete(w.ahead, 0, len(w.ahead))
	if len(w.parts) == len(cursors) && w.isWide() {
		w.cursors = w.hub.share(cursors)
	}
	return nil
}

// isWide reports whether the watch spans all shards. Any other has one hash.
func (w *watch) isWide() bool { return w.selection.hashes == partition.Whole }

// unbind detaches hash ranges of the watch from the cursors. The ranges keep their positions. The caller must hold mu.
func (w *watch) unbind(parts []part) {
	for i := range parts {
		p := &parts[i]
		if p.cursor == nil {
			continue
		}
		if p.live {
			w.fallBehind(p, p.reached())
		}
		if w.needsValues() {
			p.cursor.valueUsers.Add(-1)
		}
		if !w.isWide() {
			p.cursor.own.remove(&w.selection)
		}
		p.cursor.release()
		p.cursor, p.rebound = nil, true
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

// offer adds a change to the watch's queue. The cursor c has just read that change from its shard. The change is
// ignored in three cases:
//   - The watch is not attached to c for the changed key's hash.
//   - The watch is still catching up, and will reach the change later.
//   - The watch has already passed the change.
//
// A watch of whole commits ignores e, and reads the change from the ring (see [openCommit]).
func (w *watch) offer(c *cursor, hash partition.Hash, at position, e *event) {
	w.mu.Lock()
	defer w.mu.Unlock()
	parts := w.partAt(hash)
	for i := range parts {
		switch p := &parts[i]; {
		case p.cursor != c || !p.live || at.version <= p.version:
		case w.wholeCommits:
			w.fallBehind(p, position{at.history, at.version - 1})
			w.notify()
		case !w.mayQueue(e):
			w.fallBehind(p, position{at.history, at.version - 1})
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

// The caller must hold mu.
func (w *watch) enqueue(e *event) {
	w.queue = append(w.queue, e)
	w.queuedBytes += e.queuedBytes()
}

// goLive marks the hash range p as live if the watch has caught up with p.cursor. From then on, the cursor adds new
// changes directly to the watch's queue.
//
// "at" is the cursor's position, or nil before the cursor's first response from a store. The caller must hold the
// cursor's lock.
func (w *watch) goLive(p *part, at *position) (from position, verified, live bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if at != nil && p.rebound {
		// Spare the stores a request for each watch after a split. A recovery would have raised the version.
		onlySplit := p.version == at.version && p.generation < at.generation
		p.verified, p.rebound = p.verified && onlySplit, false
	}
	if at != nil && p.position == *at {
		p.verified = true
	}
	if at != nil && p.cursor != nil && p.verified && p.version >= max(at.version, p.until) && !w.commit.isOpen() {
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

// leave detaches the watch from a cursor that has stopped. It wakes the watch, which then attaches to a new cursor.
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

// catchUp adds missed changes to the watch's queue, up to about "room" bytes. Wherever the watch has caught up with a
// shard, catchUp subscribes it to that shard's new changes. If the result "more" is true, call catchUp again without
// waiting.
func (w *watch) catchUp(room int) (more bool, d *kvpb.ErrorDetail) {
	w.mu.Lock()
	behind, unbound := w.behind, w.unbound
	// Go no further after the end of a commit that took several turns, so that a token can follow it.
	ended := w.endCommitIfRead()
	w.mu.Unlock()
	if behind == 0 || ended {
		return ended, nil
	}
	if unbound {
		if d := w.bind(nil); d != nil {
			return false, d
		}
	}
	w.rotation++ // start with another hash range each time, so that none is starved
	for i := range w.parts {
		p := &w.parts[(w.rotation+i)%len(w.parts)]
		w.mu.Lock()
		c, skipped := p.cursor, p.live || w.commit.holdsBack(p)
		w.mu.Unlock()
		if c == nil || skipped {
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

func (w *watch) selects(p *part, key []byte) bool {
	return w.selection.holds(key) && p.hashes.Contains(partition.Of(key))
}

// replay searches batches of missed changes for the watch's keys, and adds the matches to the watch's queue. It
// advances the watch's position in the hash range p accordingly. It stops after queueing about "room" bytes, and
// returns the unused room.
func (w *watch) replay(p *part, next []page, room int) (int, *kvpb.ErrorDetail) {
	if w.wholeCommits {
		return w.replayCommits(p, next, room)
	}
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
			if rest.Version > at.version && w.selects(p, change.Key) {
				e := newEvent(&change, rest.Version, w.keysOnly)
				events = append(events, e)
				room -= e.queuedBytes()
				at = position{next[i].reached.history, rest.Version}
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
