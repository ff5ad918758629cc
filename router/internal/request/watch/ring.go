package watch

import (
	"slices"
	"sort"
)

// page holds all changes of a cursor's hashes between two positions. It never changes.
type page struct {
	after, reached position
	changes        []byte // as keys.Page encodes them
}

// pageOverhead is the memory of a page beside its changes.
const pageOverhead = 96

// continues reports whether the page contains the changes that directly follow a position. The position's generation
// may be any from p.after.generation to p.reached.generation. A store has accepted the first of these generations,
// and so would accept the later ones too.
func (p *page) continues(at position) bool {
	return p.after.version <= at.version && at.version < p.reached.version &&
		p.after.generation <= at.generation && at.generation <= p.reached.generation
}

// ring keeps the pages of one cursor for the watches that are behind it (F14).
type ring struct {
	// live are the newest pages of the cursor, without a gap.
	live pages
	// older holds the pages that were fetched for watches which lag behind the pages in the field live. After another
	// router has failed, its watches arrive here with similar positions, and one read from the store serves them all.
	older pages
}

// after returns consecutive pages, starting with the page that follows the position. It returns none if the ring
// lacks that page.
func (r *ring) after(at position) []page {
	live := r.live.list
	i := sort.Search(len(live), func(i int) bool { return live[i].reached.version > at.version })
	if i < len(live) && live[i].continues(at) {
		return slices.Clone(live[i:min(len(live), i+maxPagesAtOnce)])
	}
	for _, p := range r.older.list {
		if p.continues(at) {
			return []page{p}
		}
	}
	return nil
}

func (r *ring) bytes() int { return r.live.bytes + r.older.bytes }

// pages is a queue that drops its oldest.
type pages struct {
	list  []page
	bytes int
}

// add appends a page, and drops the oldest ones beyond the limits. It always keeps the new page.
func (q *pages) add(p page, maxBytes, maxPages int) {
	q.list = append(q.list, p)
	q.bytes += len(p.changes) + pageOverhead
	for len(q.list) > 1 && (q.bytes > maxBytes || len(q.list) > maxPages) {
		q.bytes -= len(q.list[0].changes) + pageOverhead
		q.list[0] = page{}
		q.list = q.list[1:]
	}
}
