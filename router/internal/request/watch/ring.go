package watch

import (
	"slices"
	"sort"
)

// page holds all changes of a cursor's hashes between two positions. A page is immutable.
type page struct {
	after, reached position
	changes        []byte // the changes in the encoding of keys.Page
}

// pageOverhead is the memory that a page takes in addition to its changes.
const pageOverhead = 96

// continues reports whether the page contains the changes that directly follow a position. The position's generation
// may be any from p.after.generation to p.reached.generation. A store has accepted the first of these generations,
// and so would accept the later ones too.
func (p *page) continues(at position) bool {
	return p.after.version <= at.version && at.version < p.reached.version &&
		p.after.generation <= at.generation && at.generation <= p.reached.generation
}

// ring keeps a cursor's pages of changes for the watches that lag behind the cursor (F14).
type ring struct {
	// live holds the newest pages of the cursor, without a gap.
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

// pages is a queue of pages that drops the oldest pages when it is full.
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
