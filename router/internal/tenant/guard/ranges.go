package guard

import (
	"bytes"
	"slices"

	"github.com/miruvor/miruvor/internal/keyspace"
	"github.com/miruvor/miruvor/internal/security/access"
	"github.com/miruvor/miruvor/proto/kvpb"
)

// Range is a range of a client's keys (see [Caller.FullSpan]), and the one right that a call needs on all of it. A single
// key ends at itself and a zero byte.
type Range struct {
	Right access.Right
	Span
}

// AuthorizeRanges is [Caller.AuthorizeSpan] for each range, but goes through the caller's grants only once for each right.
func (c *Caller) AuthorizeRanges(action string, ranges []Range) *kvpb.ErrorDetail {
	k := c.begin(action)
	var granted [access.Admin + 1][]Span
	for _, r := range ranges {
		if granted[r.Right] == nil {
			granted[r.Right] = k.spans(r.Right)
		}
		if full := c.FullSpan(r.Span); !full.coveredBy(granted[r.Right]) {
			return k.span(r.Right, full)
		}
	}
	return k.refuseRestoring()
}

func (v *view) spans(right access.Right) []Span {
	switch {
	case v.err != nil:
		return nil
	case v.user == nil:
		return []Span{{}}
	}
	return spansOf(v.user, right)
}

// HasAllKeys reports whether the caller has the rights on all keys in database 0 of its namespace.
func (c *Caller) HasAllKeys(need access.Right) bool {
	v := c.current()
	return v.allows(func(u *access.User) bool { return u.Prefix(need, access.NamespaceOf(v.namespace).Database(0).Prefix()) })
}

// EndOfRight returns the first of the client's keys from "key" on for which the caller lacks a right, or nil if there is none.
func (c *Caller) EndOfRight(right access.Right, key []byte) []byte {
	v := c.current()
	db := access.NamespaceOf(v.namespace).Database(0)
	spans, full := v.spans(right), db.Key(key)
	i := slices.IndexFunc(spans, func(s Span) bool { return keyspace.Range(s).Contains(full) })
	if i < 0 {
		return key
	}
	if end, inside := bytes.CutPrefix(spans[i].End, db.Prefix()); inside {
		return end
	}
	return nil
}

// Rights stands for a caller's permissions at one time. Two values are equal only if those have not changed in between.
type Rights struct{ of *view }

// Rights returns the present value. It is cheap while the access policy stays the same.
func (c *Caller) Rights() Rights { return Rights{c.current()} }
