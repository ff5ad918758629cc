package command

import (
	"cmp"
	"errors"
	"fmt"
	"iter"
	"slices"
	"sort"

	"github.com/miruvor/miruvor/internal/keyspace"
	"github.com/miruvor/miruvor/internal/redislimit"
)

// Counts returns the CompareCount comparisons of a valid command.
func (c *Command) Counts() []Command {
	if !c.Kind.HasBranches() {
		return nil
	}
	compares, _, _ := c.Parts()
	first := len(compares)
	for first > 0 && compares[first-1].Kind == CompareCount {
		first--
	}
	return compares[first:]
}

// IsFlush reports whether c prepares the deletion of its ranges (X62).
func (c *Command) IsFlush() bool { return c.Step != nil && c.Step.Flush }

// TestsOnlyVersions reports whether c is a comparison that needs nothing but the versions and expiries of whole records.
func (c *Command) TestsOnlyVersions() bool {
	return c.Kind == CompareCount || (c.Kind.IsComparison() && c.Condition.Guard == IfVersion)
}

// OnlyValidates reports whether c is a transaction in one shard that changes nothing, not even a session or the expired
// fields of a hash. Its comparisons check the versions of earlier reads, and it has no operations.
func (c *Command) OnlyValidates() bool {
	if (c.Kind != Txn && c.Kind != LargeTxn) || c.Session.Client != 0 {
		return false
	}
	for i := range c.Writes {
		if !c.Writes[i].TestsOnlyVersions() {
			return false
		}
	}
	return true
}

// checkRanges allows ranges of one kind, as the last comparisons. Only a CompareCount can be locked, and so be in a part.
func (c *Command) checkRanges(compares []Command) error {
	records, counts := int64(0), 0
	for i := range compares {
		part := &compares[i]
		switch {
		case !part.Kind.IsRange():
			continue
		case c.Kind == Txn, part.Kind == CompareRange && c.Kind != LargeTxn, i+1 < len(compares) && compares[i+1].Kind != part.Kind:
			return fmt.Errorf("part %d: ranges are the last comparisons, and need a kind of transaction that has them", i)
		case part.Number < 0, part.Number > MaxRangeRecords-records:
			return redislimit.Request.Errorf("the transaction compares ranges of more than %d records", MaxRangeRecords)
		case part.Kind == CompareCount:
			counts++
		}
		records += part.Number
	}
	return CheckRanges(counts, len(c.Writes)-int(c.Number))
}

// CheckRanges checks how many ranges a transaction has, and that no "else" branch depends on one (X38).
func CheckRanges(ranges, elseOps int) error {
	switch {
	case ranges > MaxRanges:
		return redislimit.Request.Errorf("the transaction compares %d ranges, at most %d are allowed", ranges, MaxRanges)
	case ranges > 0 && elseOps > 0:
		return errors.New("a transaction that compares a range has no else branch: read again when the comparison has failed")
	}
	return nil
}

// Spans is a set of keys, as ranges that are sorted and do not touch.
type Spans []span

// span is [start, end). An empty end means no limit.
type span struct{ start, end string }

func (s span) reachesBeyond(key string) bool { return keyspace.Below(key, s.end) }

// Spans returns the keys that the command's CompareCount comparisons cover. The result shares no memory with c.
func (c *Command) Spans() Spans {
	var all Spans
	counts := c.Counts()
	for i := range counts {
		if s := (span{string(counts[i].Key), string(counts[i].Value)}); s.reachesBeyond(s.start) {
			all = append(all, s)
		}
	}
	slices.SortFunc(all, func(a, b span) int { return cmp.Compare(a.start, b.start) })
	joined := all[:0]
	for _, s := range all {
		switch last := len(joined) - 1; {
		case last < 0 || (joined[last].end != "" && joined[last].end < s.start):
			joined = append(joined, s)
		case joined[last].end != "" && s.reachesBeyond(joined[last].end):
			joined[last].end = s.end
		}
	}
	return joined
}

// First returns the lowest key of the set that is not below "from".
func (s Spans) First(from string) (key string, found bool) {
	at := sort.Search(len(s), func(i int) bool { return s[i].reachesBeyond(from) })
	if at == len(s) {
		return "", false
	}
	return max(from, s[at].start), true
}

// Contains reports whether the key is in the set.
func (s Spans) Contains(key string) bool {
	first, found := s.First(key)
	return found && first == key
}

// From yields the start and the end of each range, without the keys below "from".
func (s Spans) From(from string) iter.Seq2[string, string] {
	return func(yield func(start, end string) bool) {
		for _, r := range s {
			if r.reachesBeyond(from) && !yield(max(from, r.start), r.end) {
				return
			}
		}
	}
}
