package guard

import (
	"bytes"
	"slices"

	"github.com/miruvor/miruvor/internal/security/access"
)

// The checks in this file filter what the router shows to a client on its own initiative, such as invalidations.
// They count no refusal and write no audit line.

// MayRead reports whether the caller may read a key.
func (c *Caller) MayRead(key []byte) bool {
	return c.current().allows(func(u *access.User) bool { return u.Key(access.Read, key) })
}

// Administers reports whether AuthorizeAdmin would accept the caller.
func (c *Caller) Administers() bool { return c.current().allows((*access.User).Administers) }

// Monitors reports whether AuthorizeMonitor would accept the caller.
func (c *Caller) Monitors() bool { return c.current().allows((*access.User).Monitors) }

// Spans is a set of keys. Its spans are sorted and do not touch.
type Spans []Span

// ReadableSpans returns the keys that the caller may read now, or why it may do nothing.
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

// Covers reports whether s contains every key of the other set.
func (s Spans) Covers(other Spans) bool {
	return !slices.ContainsFunc(other, func(span Span) bool { return !span.coveredBy(s) })
}

// Contains reports whether the set has a key.
func (s Spans) Contains(key []byte) bool {
	return slices.ContainsFunc(s, func(span Span) bool {
		return bytes.Compare(span.Start, key) <= 0 && (len(span.End) == 0 || bytes.Compare(key, span.End) < 0)
	})
}
