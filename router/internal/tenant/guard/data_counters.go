package guard

import (
	"bytes"
	"context"
	"errors"
	"slices"

	"github.com/miruvor/miruvor/internal/keyspace"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/keys"
)

// ErrNoCounters says that a shard cannot yet report how many keys and bytes each namespace has. The shard is still
// counting the data that it had before it kept counters. Meanwhile, only a scan can find the size of a namespace.
var ErrNoCounters = errors.New("a shard has no counters yet")

// Counters holds a namespace's numbers of keys and bytes, summed over all shards. If they are unknown, the field Err
// says why.
type Counters struct {
	keys.Counters
	Err error
}

// ReadCounters asks the shards how many keys and bytes each namespace has. The results include every write that had
// ended before the call. It checks no permissions.
type ReadCounters func(ctx context.Context, namespaces ...keyspace.Namespace) []Counters

// countedSpans holds those key ranges of a quota that need no scan, because the shards keep track of their size. Each
// is a whole namespace, or a whole database in a namespace.
type countedSpans struct {
	spans      []countedSpan
	namespaces []keyspace.Namespace // without duplicates
}

type countedSpan struct {
	Span
	namespace int // the index of the span's namespace in countedSpans.namespaces
	database  int // the number of the database, or allDatabases
}

const allDatabases = -1

// divideSpans sorts a quota's key ranges into two groups. For the first group, shards keep counters of the size. The
// second group can be measured only by a scan.
func divideSpans(all []Span) (counted countedSpans, scanned []Span) {
	for _, s := range all {
		if !counted.add(s) {
			scanned = append(scanned, s)
		}
	}
	return counted, scanned
}

// add adds a key range to c if its size can be read from the shards' counters, and reports whether it did. The range
// must be a whole namespace, or a whole database of a namespace. Ranges in the root namespace never qualify.
func (c *countedSpans) add(s Span) bool {
	n, rest, _ := keyspace.NamespaceOf(s.Start)
	if n.IsRoot() || !bytes.Equal(s.End, kvpb.PrefixEnd(s.Start)) {
		return false
	}
	database, key, inDatabase := keyspace.CutDatabase(rest)
	switch {
	case len(rest) == 0:
		database = allDatabases
	case !inDatabase || len(key) > 0:
		return false
	}
	if !slices.Contains(c.namespaces, n) {
		c.namespaces = append(c.namespaces, n)
	}
	c.spans = append(c.spans, countedSpan{s, slices.Index(c.namespaces, n), database})
	return true
}

// read sums up the keys and bytes in c.spans, using the counters that shards keep. A shard may have no counters yet,
// as after an upgrade. The affected key ranges are returned in "lacking", and the caller must scan them.
func (c *countedSpans) read(ctx context.Context, read ReadCounters) (found amount, lacking []Span, err error) {
	if len(c.spans) == 0 {
		return found, nil, nil
	}
	all := read(ctx, c.namespaces...)
	for _, s := range c.spans {
		counters := &all[s.namespace]
		switch {
		case errors.Is(counters.Err, ErrNoCounters):
			lacking = append(lacking, s.Span)
		case counters.Err != nil:
			return amount{}, nil, counters.Err
		case s.database == allDatabases:
			found.add(counters.Total())
		default:
			found.add(counters.Counters[s.database])
		}
	}
	return found, lacking, nil
}

func (a *amount) add(more keys.Amount) {
	a.keys += more.Keys
	a.bytes += more.Bytes
}
