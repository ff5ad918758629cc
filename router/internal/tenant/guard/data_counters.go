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

// ErrNoCounters says that a shard is below the feature level level.Counters, or is still counting its older data. In
// that case only a scan can find the size of a namespace.
var ErrNoCounters = errors.New("a shard has no counters yet")

// Counters is the sum of the shards' counters for one namespace. If the sum is unknown, the field Err says why.
type Counters struct {
	keys.Counters
	Err error
}

// ReadCounters returns the counters of each namespace. They include every write that had ended before
// the call. It checks no rights.
type ReadCounters func(ctx context.Context, namespaces ...keyspace.Namespace) []Counters

// countedSpans holds the spans of a quota for which shards keep counters. Each such span is a whole namespace, or a
// whole database in a namespace.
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

// divideSpans separates the spans that have counters from those that need a scan.
func divideSpans(all []Span) (counted countedSpans, scanned []Span) {
	for _, s := range all {
		if !counted.add(s) {
			scanned = append(scanned, s)
		}
	}
	return counted, scanned
}

// add adds a span if shards keep counters for it, and reports whether they do.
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

// read returns the keys and bytes in the spans. It also returns the spans whose shards have no counters yet.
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
