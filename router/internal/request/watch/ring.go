package watch

import (
	"slices"
	"sort"

	"github.com/miruvor/miruvor/shard/keys"
)

// page is a batch of changes from one shard: all changes between two positions that its filter selects. A page is
// immutable.
type page struct {
	after, reached position
	changes        []byte // the changes in the encoding of keys.Page
	filter         *keys.Filter
	bytes          int // the memory that the page takes in its queue
}

// pageOverhead is the memory that a buffered batch of changes takes in addition to the encoded changes.
// prefixOverhead is that of a prefix in a filter, whose bytes belong to the watches.
const pageOverhead, prefixOverhead = 96, 24

// continues reports whether this page holds the next changes for a watch at the given position. The position's
// version must lie between the page's start (p.after) and its end (p.reached).
//
// Normally a store must confirm that a position is of its shard's history. A store has done so for both ends of the
// page. The start vouches only for its own version, because its leader may have gone on in a history that is lost.
func (p *page) continues(at position) bool {
	return p.after.version <= at.version && at.version < p.reached.version && (at == p.after || at.history == p.reached.history)
}

// ring buffers a shard's recent changes, so that lagging watches can catch up from memory (F14).
type ring struct {
	// live holds the newest batches of changes that were read from the shard, without a gap.
	live pages
	// older caches changes that were fetched for watches that lag too far behind to use the buffer "live". When a
	// router fails, many watches move to this router and resume at similar positions. With this cache, one read from
	// the store serves them all.
	older pages
}

// The method "after" looks up the cached changes that follow a position, and returns them as consecutive batches. It
// returns nil if the very next changes are not in the cache. Only pages whose filters cover "needed" count.
func (r *ring) after(at position, needed *keys.Filter) []page {
	live := r.live.list
	i := sort.Search(len(live), func(i int) bool { return live[i].reached.version > at.version })
	if i < len(live) && live[i].continues(at) {
		next := live[i:min(len(live), i+maxPagesAtOnce)]
		if narrow := slices.IndexFunc(next, func(p page) bool { return !p.filter.Covers(needed) }); narrow >= 0 {
			next = next[:narrow]
		}
		if len(next) > 0 {
			return slices.Clone(next)
		}
	}
	for _, p := range r.older.list {
		if p.continues(at) && p.filter.Covers(needed) {
			return []page{p}
		}
	}
	return nil
}

func (r *ring) bytes() int { return r.live.bytes + r.older.bytes }

// pages is a queue of batches of changes. It drops the oldest batches when it is full.
type pages struct {
	list  []page
	bytes int
}

// add appends a batch of changes, and drops the oldest batches while a limit is exceeded. It always keeps the new
// batch.
func (q *pages) add(p page, maxBytes, maxPages int) {
	p.bytes = len(p.changes) + pageOverhead
	if p.filter != nil && (len(q.list) == 0 || q.list[len(q.list)-1].filter != p.filter) {
		p.bytes += len(p.filter.Prefixes) * prefixOverhead
	}
	q.list = append(q.list, p)
	q.bytes += p.bytes
	for len(q.list) > 1 && (q.bytes > maxBytes || len(q.list) > maxPages) {
		q.bytes -= q.list[0].bytes
		q.list[0] = page{}
		q.list = q.list[1:]
	}
}
