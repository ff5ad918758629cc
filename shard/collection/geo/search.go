// Package geo has the arithmetic of Redis's geo indexes, for stores and for the jobs of routers. The last digit of a
// distance may depend on the processor, so no replicated state may be computed with it. The package has no state, and
// imports nothing of the project.
package geo

import (
	"bytes"
	"cmp"
	"slices"
)

// Query selects members of a geo index.
type Query struct {
	Area     Area
	Order    int   // 1 for the nearest first, -1 for the farthest, 0 for none
	Count    int64 // 0 returns all matches
	TakesAny bool  // the search ends once it has Count matches
}

// Match is a member within the area.
type Match struct {
	Member        []byte
	Score, Meters float64
}

// matchBytes is the size of a Match without its member.
const matchBytes = 40

// Search collects the matches of a query among the members of [Area.Cells]. With a count it keeps only the best
// matches so far, so even a search over very many members takes little memory.
type Search struct {
	Query
	matches []Match
	bytes   int
}

// Add considers the next member.
func (s *Search) Add(member []byte, score float64) {
	meters, inside := s.Area.measure(PositionOf(score))
	if !inside || s.Done() {
		return
	}
	// Without the copy, the member would keep its whole page in memory.
	s.matches = append(s.matches, Match{bytes.Clone(member), score, meters})
	s.bytes += matchBytes + len(member)
	if s.Count == 0 || int64(len(s.matches)/2) <= s.Count {
		return
	}
	s.bytes = 0
	for _, m := range s.Matches() {
		s.bytes += matchBytes + len(m.Member)
	}
}

// Done reports whether further members cannot change the result.
func (s *Search) Done() bool { return s.TakesAny && int64(len(s.matches)) >= s.Count }

// Bytes returns the memory of the matches that the search keeps.
func (s *Search) Bytes() int { return s.bytes }

// Matches returns the result so far, in the order of the reply.
func (s *Search) Matches() []Match {
	if s.Order != 0 {
		slices.SortStableFunc(s.matches, func(a, b Match) int { return s.Order * cmp.Compare(a.Meters, b.Meters) })
	}
	if s.Count > 0 && int64(len(s.matches)) > s.Count {
		s.matches = slices.Delete(s.matches, int(s.Count), len(s.matches))
	}
	return s.matches
}
