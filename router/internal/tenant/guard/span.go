package guard

import (
	"bytes"
	"fmt"
	"slices"

	"github.com/miruvor/miruvor/internal/keyspace"
	"github.com/miruvor/miruvor/internal/security/access"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/command"
)

// Span is the range of keys from Start, inclusive, to End, exclusive. An empty Start or End leaves that side
// unbounded.
type Span struct{ Start, End []byte }

// All reports whether the span is unbounded on both sides, and so contains every key.
func (s Span) All() bool { return len(s.Start)+len(s.End) == 0 }

// String describes the span for errors and the audit log.
func (s Span) String() string {
	switch {
	case s.All():
		return "all keys"
	case bytes.Equal(s.End, kvpb.PrefixEnd(s.Start)):
		return fmt.Sprintf("all keys with prefix %.64q", s.Start)
	case len(s.End) == 0:
		return fmt.Sprintf("all keys from %.64q", s.Start)
	}
	return fmt.Sprintf("all keys from %.64q to %.64q", s.Start, s.End)
}

// coveredBy reports whether s lies entirely within one of the given spans. The caller must merge adjacent spans
// first.
func (s Span) coveredBy(spans []Span) bool {
	return slices.ContainsFunc(spans, func(outer Span) bool { return keyspace.Range(outer).Covers(keyspace.Range(s)) })
}

// Within intersects s with each of the given spans, and returns the intersections that are not empty.
func (s Span) Within(spans []Span) (parts []Span) {
	for _, other := range spans {
		if part := keyspace.Range(s).Intersect(keyspace.Range(other)); !part.IsEmpty() {
			parts = append(parts, Span(part))
		}
	}
	return parts
}

// spansOf returns the key ranges on which a user has the given right. The ranges are sorted, and adjacent ranges are
// merged.
func spansOf(u *access.User, right access.Right) []Span {
	var spans []Span
	for db := range u.Databases() {
		for _, g := range u.KeyGrants(db) {
			switch all := (Span{g.Prefix, kvpb.PrefixEnd(g.Prefix)}); {
			case access.RightsOf(g)&right == 0 || len(g.Prefix) > command.MaxKey:
			case g.Exact && len(g.Prefix) < command.MaxKey:
				spans = append(spans, Span{g.Prefix, append(bytes.Clone(g.Prefix), 0)})
			case all.All():
				return []Span{{}}
			// If the permission is for an ordinary prefix, restrict it to database 0 of the root namespace. All other
			// databases store their keys under reserved prefixes. Without the restriction, a permission for a short
			// prefix such as "_" would cover their keys too.
			case u.Databases() > 1 && !keyspace.Reserved(g.Prefix):
				spans = append(spans, all.Within(spansOfRanges(keyspace.Keyspace{}.Ranges()))...)
			default:
				spans = append(spans, all)
			}
		}
	}
	slices.SortFunc(spans, func(a, b Span) int { return bytes.Compare(a.Start, b.Start) })
	joined := spans[:0]
	for _, s := range spans {
		switch last := len(joined) - 1; {
		case last < 0 || (len(joined[last].End) > 0 && bytes.Compare(joined[last].End, s.Start) < 0):
			joined = append(joined, s)
		case keyspace.Range(joined[last]).EndsBefore(keyspace.Range(s)):
			joined[last].End = s.End
		}
	}
	return joined
}

func spansOfRanges(ranges []keyspace.Range) []Span {
	spans := make([]Span, len(ranges))
	for i, r := range ranges {
		spans[i] = Span(r)
	}
	return spans
}
