package guard

import (
	"slices"

	"github.com/miruvor/miruvor/internal/keyspace"
	"github.com/miruvor/miruvor/internal/security/access"
)

// The router sends some messages without being asked, such as invalidations of a client's cache. This file checks
// whether the client has permission to see them. A failed check appears in neither the metrics nor the audit log.

// MayRead reports whether the caller may read a key.
func (c *Caller) MayRead(key []byte) bool {
	return c.current().allows(func(u *access.User) bool { return u.Key(access.Read, key) })
}

// Administers reports whether the caller may administer the cluster. Unlike AuthorizeAdmin, it does not record a
// denial in the metrics or the audit log.
func (c *Caller) Administers() bool { return c.current().allows((*access.User).Administers) }

// Monitors reports whether the caller may see the state of the cluster. Unlike AuthorizeMonitor, it does not record a
// denial in the metrics or the audit log.
func (c *Caller) Monitors() bool { return c.current().allows((*access.User).Monitors) }

// Spans is a set of keys, as a sorted list of key ranges. The ranges neither overlap nor adjoin.
type Spans []Span

// ReadableSpans returns the key ranges that the caller may currently read. It returns an error if the caller has no
// access at all.
func (c *Caller) ReadableSpans() (Spans, error) {
	switch v := c.current(); {
	case v.err != nil:
		return nil, v.err
	case v.user == nil || v.user.Prefix(access.Read, nil):
		return Spans{{}}, nil
	default:
		return spansOf(v.user, access.Read), nil
	}
}

// SpanAround returns the widest span around a key in which the caller may read every key, or else write every key. It
// holds at least that key.
func (c *Caller) SpanAround(key []byte) Span {
	spans, err := c.ReadableSpans()
	if u := c.current().user; err == nil && u != nil && !spans.Contains(key) {
		spans = spansOf(u, access.Write)
	}
	for i := range spans {
		if spans[i : i+1].Contains(key) {
			return spans[i]
		}
	}
	return Span{key, append(slices.Clip(key), 0)}
}

// Covers reports whether s contains every key of the other set.
func (s Spans) Covers(other Spans) bool {
	return !slices.ContainsFunc(other, func(span Span) bool { return !span.coveredBy(s) })
}

// Contains reports whether the key lies in one of the spans.
func (s Spans) Contains(key []byte) bool {
	return slices.ContainsFunc(s, func(span Span) bool { return keyspace.Range(span).Contains(key) })
}
