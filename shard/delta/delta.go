// Package delta helps a continuous backup find what has changed between two cuts (B9, B10).
//
// The backup reads the changes from the shards in pages. This package says which page to request next, and merges
// successive changes to the same collection. It does no I/O, so both miructl and the simulator can use it.
package delta

import (
	"errors"
	"fmt"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/shard/collection/edit"
	"github.com/miruvor/miruvor/shard/partition"
)

// Span tracks the progress of an incremental backup in one hash range. The backup reads, page by page, what has changed
// between two cuts. The range does not cross a shard boundary in either cut. A Span is not safe for concurrent use.
type Span struct {
	// Next is the position from which to request the next page of changes. It is nil after the last page.
	Next *kvpb.CutPosition

	// since is the shard's version at the start of the period that the backup covers. Only changes with higher
	// versions are read.
	since uint64
	edits map[string]*edits
}

// edits accumulates the changes to one collection's elements between two versions of that collection.
type edits struct {
	from, to uint64
	series   edit.Series
}

// An incremental backup describes a changed collection as a list of runs, such as "keep these 100 elements" or
// "insert 2 elements". maxRuns limits the length of that list. If a collection needs more runs, the backup reads the
// whole collection instead.
const maxRuns = 256 << 10

// Spans returns the hash ranges that may have changed between two cuts. Each argument describes one cut: for each
// shard, its hash range and the position that its change history had reached.
//
// If a shard has split between the cuts, each child gets its own Span. That Span starts at the position that the
// parent had in the earlier cut.
func Spans(earlier, later []*kvpb.CutPosition) (spans []*Span, err error) {
	if err := errors.Join(Check(earlier), Check(later)); err != nil {
		return nil, err
	}
	for first := uint32(0); len(earlier) > 0; {
		from, to := earlier[0].Position, later[0].Position
		last := min(earlier[0].Range.Last, later[0].Range.Last)
		if !SameHistory(from, to) || from.Version != to.Version {
			next := &kvpb.CutPosition{Range: &metapb.HashRange{First: first, Last: last}, Position: from}
			spans = append(spans, &Span{Next: next, since: from.Version, edits: map[string]*edits{}})
		}
		if earlier[0].Range.Last == last {
			earlier = earlier[1:]
		}
		if later[0].Range.Last == last {
			later = later[1:]
		}
		first = last + 1
	}
	return spans, nil
}

// SameHistory reports whether two positions are known to be of one history, so that their versions order them (F28). If
// not, only the shard can tell whether one follows the other.
func SameHistory(a, b *kvpb.FeedPosition) bool {
	return a.GetGeneration() == b.GetGeneration() && a.GetHistoryId() == b.GetHistoryId()
}

// Check validates the list of shard positions that describes a cut. Each position has a hash range. The ranges must be
// in ascending order, and cover every hash exactly once.
func Check(positions []*kvpb.CutPosition) error {
	next := uint64(0)
	for _, p := range positions {
		if p.GetRange() == nil || p.Position == nil || uint64(p.Range.First) != next || p.Range.Last < p.Range.First {
			return fmt.Errorf("the positions of a cut have none for hash %d", next)
		}
		next = uint64(p.Range.Last) + 1
	}
	if next != uint64(partition.Whole.Last)+1 {
		return fmt.Errorf("the positions of a cut end before hash %d", next)
	}
	return nil
}

// Accept processes one page of changed records for a backup. The caller must have requested the page from the
// position s.Next, which Accept then advances.
//
// For a collection whose content is not in the page, Accept sets Record.Edit to say which elements have changed. It
// leaves the field nil unless all changes since the start of the Span are known.
func (s *Span) Accept(page *kvpb.CutChangesResponse) error {
	if page.Reached != nil && page.Reached.Version <= s.Next.Position.Version {
		return errors.New("a page of changes has not advanced")
	}
	for _, e := range page.Edits {
		if err := s.addEdit(e); err != nil {
			return err
		}
	}
	for _, r := range page.Records {
		if of := s.edits[string(r.Key)]; of != nil && of.to == r.Version && len(r.Value) == 0 {
			r.Edit = &kvpb.CollectionEdit{FromVersion: of.from, ToVersion: of.to, Runs: of.series.Edit().Append(nil)}
		}
		delete(s.edits, string(r.Key))
	}
	if page.Reached == nil {
		s.Next = nil
		return nil
	}
	s.Next = &kvpb.CutPosition{Range: s.Next.Range, Position: page.Reached}
	return nil
}

func (s *Span) addEdit(message *kvpb.CollectionEdit) error {
	e, err := edit.Parse(message.Runs)
	if err != nil {
		return err
	}
	key := string(message.Key)
	if message.FromVersion <= s.since {
		s.edits[key] = &edits{from: message.FromVersion, to: message.FromVersion}
	}
	of := s.edits[key]
	if of == nil || of.to != message.FromVersion || of.series.Runs()+len(e.Runs) > maxRuns {
		delete(s.edits, key)
		return nil
	}
	of.series.Add(e)
	of.to = message.ToVersion
	return nil
}
