package watch

import (
	"sync"
	"time"

	"github.com/miruvor/miruvor/shard/keys"
)

// interest is the filter of a changing set of watches (F29). It is safe for concurrent use, and takes no other lock.
//
// The filter covers a watch from the call of add. It is rebuilt without the watches that have left at most once in
// narrowAfter, because that takes time in proportion to those that stay.
type interest struct {
	mu sync.Mutex
	// prefixes, root and all count the watches by the three forms of selection.filter.
	prefixes  map[string]int
	root, all int
	filter    *keys.Filter
	// narrowAt is when to rebuild the filter. It is zero if no watch has left since the last time.
	narrowAt time.Time
}

func newInterest() *interest { return &interest{prefixes: map[string]int{}, filter: &keys.Filter{}} }

func (x *interest) add(s *selection) {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.count(s.filter, 1)
	x.filter = x.filter.Union(s.filter)
}

func (x *interest) remove(s *selection) {
	x.mu.Lock()
	defer x.mu.Unlock()
	if x.count(s.filter, -1) == 0 && x.narrowAt.IsZero() {
		x.narrowAt = time.Now().Add(narrowAfter)
	}
}

// count returns how many watches with this filter there are after the change.
func (x *interest) count(f *keys.Filter, change int) int {
	switch {
	case f == nil:
		x.all += change
		return x.all
	case f.Root:
		x.root += change
		return x.root
	}
	prefix := string(f.Prefixes[0])
	x.prefixes[prefix] += change
	if x.prefixes[prefix] == 0 {
		delete(x.prefixes, prefix)
	}
	return x.prefixes[prefix]
}

func (x *interest) current() *keys.Filter {
	x.mu.Lock()
	defer x.mu.Unlock()
	if x.narrowAt.IsZero() || time.Now().Before(x.narrowAt) {
		return x.filter
	}
	x.narrowAt = time.Time{}
	if x.all == 0 {
		prefixes := make([][]byte, 0, len(x.prefixes))
		for prefix := range x.prefixes {
			prefixes = append(prefixes, []byte(prefix))
		}
		x.filter = keys.NewFilter(prefixes, x.root > 0)
	}
	return x.filter
}

// union remembers the union of two filters until one of them changes.
type union struct{ a, b, both *keys.Filter }

func (u *union) of(a, b *keys.Filter) *keys.Filter {
	if a != u.a || b != u.b {
		*u = union{a, b, a.Union(b)}
	}
	return u.both
}
