package fsm

import (
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/keys"
)

// The type "recent" is a leader's cache of its newest writes. It serves watches that are up to date, without an
// engine read or a switch to another goroutine. It includes values of up to keys.MaxChangeValue bytes, whereas the
// history on disk includes only smaller ones.
//
// The writes in "newer" directly follow those in "older". Bytes in these buffers are never overwritten, so a copy of
// this struct stays valid while the state machine keeps writing.
type recent struct {
	older, newer historyRecord
	// displaced has the buffers before "older" that were dropped since the last TakeHistory, oldest first. They let
	// [History.EachKeySince] see all of a large batch.
	displaced []historyRecord
}

// maxChangeHead is the largest size of an encoded keys.Change, not counting its key and value.
const maxChangeHead = 48

// add appends a write to the in-memory list of recent changes. If its version does not directly follow the previous
// one, the list is emptied first.
func (r *recent) add(c *keys.Change, version uint64) {
	if r.newer.last != version-1 {
		*r = recent{}
	}
	if len(r.newer.changes)+maxChangeHead+len(c.Key)+min(c.Length, keys.MaxChangeValue) > cap(r.newer.changes) {
		if len(r.older.changes) > 0 && len(r.displaced) < maxDisplacedBuffers {
			r.displaced = append(r.displaced, r.older)
		}
		r.older = r.newer
		r.newer = historyRecord{first: version, changes: make([]byte, 0, recentBytes)}
	}
	r.newer.changes = keys.AppendChange(r.newer.changes, c, keys.MaxChangeValue)
	r.newer.last = version
}

// HasRecent reports whether there are changes after the given version, and all of them are still in memory. If so,
// RecentPage can serve them.
func (h *History) HasRecent(after uint64) bool {
	oldest := &h.recent.older
	if len(oldest.changes) == 0 {
		oldest = &h.recent.newer
	}
	return h.Recording && h.recent.newer.last == h.Version && max(h.Floor+1, oldest.first) <= after+1 && after < h.Version
}

// EachKeySince visits the keys of the changes after a version, which should be that of the previous result of
// TakeHistory. It reports false if some of them are not in memory, and may have visited others by then.
func (h *History) EachKeySince(version uint64, visit func(key []byte)) (complete bool) {
	for i := range h.recent.displaced {
		version = eachKeyAfter(&h.recent.displaced[i], version, visit)
	}
	version = eachKeyAfter(&h.recent.older, version, visit)
	return eachKeyAfter(&h.recent.newer, version, visit) == h.Version && h.Recording
}

// eachKeyAfter returns the version that it has reached. It visits nothing unless the record continues from "after".
func eachKeyAfter(r *historyRecord, after uint64, visit func(key []byte)) (reached uint64) {
	if r.first > after+1 || r.last <= after {
		return after
	}
	var c keys.Change
	for rest, version := r.changes, r.first; len(rest) > 0; version++ {
		var err error
		if rest, err = keys.ParseChange(rest, &c); err != nil {
			return after
		}
		if version > after {
			visit(c.Key)
		}
	}
	return r.last
}

// Shrink frees the memory that only EachKeySince needs.
func (h *History) Shrink() { h.recent.displaced = nil }

// RecentPage is like ReadPage, but reads the page of the change history from memory, which takes microseconds. Call
// it only if HasRecent(q.After) is true.
func (h *History) RecentPage(q PageQuery) (*kvpb.FeedPageResponse, error) {
	var page keys.Page
	reached := q.After
	for _, r := range [...]*historyRecord{&h.recent.older, &h.recent.newer} {
		if r.last <= q.After || len(page.Bytes) >= q.MaxBytes {
			continue
		}
		var err error
		if reached, err = copyChanges(&page, r, &q, h.Version); err != nil {
			return nil, err
		}
	}
	return &kvpb.FeedPageResponse{Changes: page.Bytes, Reached: h.Ancestry.Position(q.Generation, reached), Hint: h.Next - 1}, nil
}
