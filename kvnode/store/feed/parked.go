package feed

import (
	"slices"

	"github.com/miruvor/miruvor/internal/keyspace"
)

// parked holds the pages of one replica that wait for a change which their filters select (F30). It finds the pages of
// a changed key without visiting the others, so a write costs the same however many routers wait for other keys.
//
// Invariant: no change from a parked page's position up to Replica.history.Version passes its filter. The page's
// position is brought up to date only when it leaves, by [Replica.unpark].
type parked struct {
	all      []*Page // Page.slot is the index in this list
	byCursor map[uint64]*Page
	byPrefix map[string][]*Page
	root     []*Page // the pages whose filters select all keys outside the namespaces
	// lengths has the length of each key of byPrefix, in ascending order.
	lengths []int
	// sinceBytes is the RecordedBytes of the history when the set was last empty.
	sinceBytes uint64
}

func (x *parked) add(p *Page) {
	if x.byCursor == nil {
		x.byCursor, x.byPrefix = map[uint64]*Page{}, map[string][]*Page{}
	}
	p.slot = len(x.all)
	x.all = append(x.all, p)
	x.byCursor[p.ask.Cursor] = p
	if p.filter.Root {
		x.root = append(x.root, p)
	}
	for _, prefix := range p.filter.Prefixes {
		pages := x.byPrefix[string(prefix)]
		x.byPrefix[string(prefix)] = append(pages, p)
		if len(pages) == 0 {
			at, _ := slices.BinarySearch(x.lengths, len(prefix)+1)
			x.lengths = slices.Insert(x.lengths, at, len(prefix))
		}
	}
}

func (x *parked) remove(p *Page) {
	last := len(x.all) - 1
	x.all[p.slot] = x.all[last]
	x.all[p.slot].slot = p.slot
	x.all = slices.Delete(x.all, last, last+1)
	delete(x.byCursor, p.ask.Cursor)
	if p.filter.Root {
		x.root = without(x.root, p)
	}
	for _, prefix := range p.filter.Prefixes {
		if rest := without(x.byPrefix[string(prefix)], p); len(rest) > 0 {
			x.byPrefix[string(prefix)] = rest
			continue
		}
		delete(x.byPrefix, string(prefix))
		at, _ := slices.BinarySearch(x.lengths, len(prefix)+1)
		x.lengths = slices.Delete(x.lengths, at-1, at)
	}
}

// without searches from the end, from where [parked.match] takes the pages.
func without(pages []*Page, p *Page) []*Page {
	at := len(pages) - 1
	for pages[at] != p {
		at--
	}
	return slices.Delete(pages, at, at+1)
}

// provesEmpty reports whether the parked page of p's cursor shows that no change after p's position passes p's filter.
func (x *parked) provesEmpty(p *Page) bool {
	earlier := x.byCursor[p.ask.Cursor]
	return earlier != nil && earlier.after.Version <= p.after.Version && earlier.filter.Covers(p.filter)
}

// match returns one of the pages whose filters select the key, or nil.
func (x *parked) match(key []byte) *Page {
	if len(x.root) > 0 && !keyspace.InNamespace(key) {
		return x.root[len(x.root)-1]
	}
	for rest := x.lengths; len(rest) > 0 && rest[0] <= len(key); {
		if pages := x.byPrefix[string(key[:rest[0]])]; len(pages) > 0 {
			return pages[len(pages)-1]
		}
		longer, _ := slices.BinarySearch(rest, rest[0]+1)
		rest = rest[longer:]
	}
	return nil
}
