package fsm

import (
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/keys"
)

// recent is a leader's in-memory copy of its newest changes. Routers that keep up ask only for these changes, so
// their pages need neither the engine nor a reader goroutine. The copy includes larger values than the stored history
// does.
//
// The fields older and newer are two buffers, and the versions are consecutive across both. A buffer is only appended
// to and never reused, so a copy of this struct stays valid while the machine goes on.
type recent struct {
	older, newer historyRecord
}

// maxChangeHead bounds an encoded change without its key and value.
const maxChangeHead = 32

// add appends a change.
func (r *recent) add(c *keys.Change, version uint64) {
	if r.newer.last != version-1 {
		*r = recent{}
	}
	if len(r.newer.changes)+maxChangeHead+len(c.Key)+min(c.Length, keys.MaxChangeValue) > cap(r.newer.changes) {
		r.older = r.newer
		r.newer = historyRecord{first: version, changes: make([]byte, 0, recentBytes)}
	}
	r.newer.changes = keys.AppendChange(r.newer.changes, c, keys.MaxChangeValue)
	r.newer.last = version
}

// HasRecent reports whether there are changes after a version, and RecentPage has them all.
func (h *History) HasRecent(after uint64) bool {
	oldest := &h.recent.older
	if len(oldest.changes) == 0 {
		oldest = &h.recent.newer
	}
	return h.Recording && h.recent.newer.last == h.Version && max(h.Floor+1, oldest.first) <= after+1 && after < h.Version
}

// RecentPage returns a page as ReadPage does, but from memory, which takes microseconds. HasRecent must be true for
// q.After.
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
	return &kvpb.FeedPageResponse{Changes: page.Bytes, Reached: &kvpb.FeedPosition{Generation: q.Generation, Version: reached}, Hint: h.Next - 1}, nil
}
