// Package delta finds what differs between two cuts, which are consistent snapshots of a cluster, for continuous
// backups (B9, B10). It says which pages to ask for, and joins their edits. The caller sends the requests, so
// miructl and the simulator run the same code.
package delta

import (
	"errors"
	"fmt"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/shard/collection/edit"
	"github.com/miruvor/miruvor/shard/partition"
)

// Span is a range of hashes whose changes between two cuts (snapshots of the cluster) must be read. In each cut, the
// whole range has a single position in the change history. One goroutine reads the pages of changes in order.
type Span struct {
	// Next is the request for the next page, or nil after the last.
	Next *kvpb.CutPosition

	since uint64 // the version that the range had in the earlier snapshot
	edits map[string]*edits
}

// edits collects the edits of one collection, from one of its versions to another.
type edits struct {
	from, to uint64
	series   edit.Series
}

// maxRuns bounds the runs in an edit, and thus its size in memory and in a backup. If a collection's edit has more
// runs, the whole collection is read instead.
const maxRuns = 256 << 10

// Spans returns the hash ranges that were written between two cuts (snapshots of the cluster). A position in the
// change history belongs to a range of hashes, not to a shard. The children of a split therefore continue from their
// parent's position.
func Spans(earlier, later []*kvpb.CutPosition) (spans []*Span, err error) {
	if err := errors.Join(Check(earlier), Check(later)); err != nil {
		return nil, err
	}
	for first := uint32(0); len(earlier) > 0; {
		from, to := earlier[0].Position, later[0].Position
		last := min(earlier[0].Range.Last, later[0].Range.Last)
		if from.Generation != to.Generation || from.Version != to.Version {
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

// Check returns an error unless the positions are in ascending order and cover every hash.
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

// Accept processes the response to the request s.Next. It sets the field Edit of a collection's record in the page if
// the edits received so far lead without a gap from the earlier snapshot to that record's version.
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
