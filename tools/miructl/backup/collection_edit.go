package backup

import (
	"bufio"
	"bytes"
	"fmt"
	"io"
	"math"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/collection"
	"github.com/miruvor/miruvor/shard/collection/edit"
	"github.com/miruvor/miruvor/tools/miructl/bulk"
)

// keyState accumulates the effect of consecutive deltas on one key.
//
// A delta stores a changed large collection as an edit, followed by pieces with the inserted elements (B10). Applying
// each edit in turn would rewrite the collection once per delta. Instead, the method accept composes the edits and
// stores the inserted elements in a temporary file. The method emit then passes over the former elements once. A
// record that is not an edit replaces the effect of all earlier records.
type keyState struct {
	// version is the key's version after the records so far. It is zero while the key is absent.
	version uint64
	// last is the key's record in the newest delta that has the key. If that delta has several records for the key,
	// this is the first of them.
	last *kvpb.Record
	// whole is true if the record in the field last is the key's complete state: a string, a deletion, or a
	// collection of one piece.
	whole bool
	// replaced says that a delta has replaced the key, so the edits start from an empty collection.
	replaced bool
	edits    edit.Series
	// missing counts the inserted elements of the current edit whose pieces have not arrived yet.
	missing uint64
	// elements holds the elements that the edits insert.
	elements *elementSpool
}

// accept processes the key's next record. The records must come in the order of their deltas.
func (s *keyState) accept(r *kvpb.Record) error {
	if keysIn(r) > 0 {
		if err := s.begin(r); err != nil || s.whole {
			return err
		}
	}
	return s.addPiece(r)
}

// begin processes the first record that a delta has for the key.
func (s *keyState) begin(r *kvpb.Record) error {
	if r.Edit == nil {
		*s = keyState{version: r.Version, last: r, whole: extentOf(r).Last, replaced: true, elements: s.elements}
		return nil
	}
	if s.whole && isPiece(s.last) {
		if err := s.addPiece(s.last); err != nil {
			return err
		}
	}
	e, err := edit.Parse(r.Edit.Runs)
	if err != nil || !isPiece(r) {
		return fmt.Errorf("%w: the edit of key %q is malformed", ErrDamaged, r.Key)
	}
	s.version, s.last, s.whole = r.Version, r, false
	s.missing = e.Place(s.elements.next())
	s.edits.Add(e)
	return nil
}

// addPiece stores the elements of a piece. They are either the insertions of an edit, or the contents of a collection
// that replaces the key.
func (s *keyState) addPiece(r *kvpb.Record) error {
	p, _ := collection.ParsePiece(r.Value) // the Reader has already validated the piece
	count := uint64(len(p.Elements))
	if s.last.Edit != nil {
		s.missing -= count
	} else {
		appended := edit.Splice(p.Offset, 0, count)
		appended.Place(s.elements.next())
		s.edits.Add(appended)
	}
	if p.Last && s.missing != 0 {
		return fmt.Errorf("%w: key %q has not the elements that its edit inserts", ErrDamaged, r.Key)
	}
	return tempError(s.elements.add(p.Elements))
}

// emit passes the records of the key's final state to the callback. The function former supplies the collection as it
// was before the deltas: each call returns the next piece, or nil at the end.
func (s *keyState) emit(former func() (*kvpb.Record, error), emit func(*kvpb.Record) error) error {
	switch {
	case s.last.Deleted:
		return nil
	case s.whole:
		return emit(s.last)
	case s.replaced:
		former = func() (*kvpb.Record, error) { return nil, nil }
	}
	old, out := formerElements{next: former}, pieceWriter{like: s.last, emit: emit}
	e := s.edits.Edit()
	for _, run := range append(e.Runs, edit.Run{From: e.Rest, Count: math.MaxInt64}) {
		copyRun := old.copy
		if run.Inserted {
			copyRun = s.elements.copy
		}
		if err := copyRun(run.From, run.Count, out.add); err != nil {
			return err
		}
	}
	return out.flush(true)
}

// formerElements reads the elements that a collection had before the deltas, in ascending order of rank.
type formerElements struct {
	next  func() (*kvpb.Record, error)
	piece collection.Piece
}

// copy passes the elements with the ranks [from, from+count) to the callback. The range may reach beyond the end of
// the collection, because an edit does not record the collection's length. In that case copy stops at the end.
func (f *formerElements) copy(from, count uint64, add func(collection.Element) error) error {
	for rank := from; rank < from+count; {
		if i := rank - f.piece.Offset; i < uint64(len(f.piece.Elements)) {
			if err := add(f.piece.Elements[i]); err != nil {
				return err
			}
			rank++
			continue
		}
		r, err := f.next()
		if r == nil {
			return err
		}
		if f.piece, err = collection.ParsePiece(r.Value); err != nil {
			return fmt.Errorf("%w: a delta edits key %q, which is no collection", ErrDamaged, r.Key)
		}
	}
	return nil
}

// pieceWriter packs the elements of one collection into pieces, and emits each piece as a record.
type pieceWriter struct {
	// like is the record whose key, type, version and expiry the emitted records get.
	like  *kvpb.Record
	emit  func(*kvpb.Record) error
	piece collection.Piece
}

func (w *pieceWriter) add(e collection.Element) error {
	if w.piece.Add(e) {
		return nil
	}
	err := w.flush(false)
	w.piece.Add(e)
	return err
}

func (w *pieceWriter) flush(last bool) error {
	p := w.piece
	w.piece = collection.Piece{Offset: p.Offset + uint64(len(p.Elements))}
	p.Type, p.Last = collection.Type(w.like.Type), last
	return w.emit(&kvpb.Record{Key: w.like.Key, Value: collection.AppendPiece(nil, &p), Version: w.like.Version, ExpiryMs: w.like.ExpiryMs, Type: w.like.Type})
}

// elementSpool is a temporary file of elements, which are numbered from 1. It stores them in small groups, each
// encoded as a piece, so that any element can be read without an index entry of its own.
type elementSpool struct {
	// spool is the file. It is nil until the first group is full.
	spool *bulk.Spool
	// starts has the offset of each group in the file.
	starts []int64
	// open has the elements of the last group, which is not written yet.
	open []collection.Element
}

// groupElements is the number of elements in one group of an elementSpool. With this value the index of the groups
// costs a quarter of a byte per element, and reading one element is still cheap.
const groupElements = 32

// next returns the number that the next added element will get.
func (s *elementSpool) next() uint64 { return uint64(len(s.starts)*groupElements+len(s.open)) + 1 }

func (s *elementSpool) add(elements []collection.Element) (err error) {
	for _, e := range elements {
		s.open = append(s.open, e)
		if len(s.open) < groupElements {
			continue
		}
		if s.spool == nil {
			if s.spool, err = bulk.NewSpool(); err != nil {
				return err
			}
		}
		s.starts = append(s.starts, s.spool.End)
		group := collection.AppendPiece(nil, &collection.Piece{Type: collection.List, Elements: s.open})
		s.open = nil
		if err := writeFrame(s.spool, group); err != nil {
			return err
		}
	}
	return nil
}

// copy passes the elements with the numbers [from, from+count) to the callback.
func (s *elementSpool) copy(from, count uint64, add func(collection.Element) error) error {
	for at, end := from-1, from-1+count; at < end; {
		group, err := s.group(int(at / groupElements))
		if err != nil {
			return tempError(err)
		}
		for _, e := range group[at%groupElements : min(groupElements, at%groupElements+end-at)] {
			if err := add(e); err != nil {
				return err
			}
			at++
		}
	}
	return nil
}

func (s *elementSpool) group(i int) ([]collection.Element, error) {
	if i == len(s.starts) {
		return s.open, nil
	}
	if err := s.spool.Flush(); err != nil {
		return nil, err
	}
	end := s.spool.End
	if i+1 < len(s.starts) {
		end = s.starts[i+1]
	}
	body, err := readFrame(bufio.NewReaderSize(io.NewSectionReader(s.spool, s.starts[i], end-s.starts[i]), bytes.MinRead))
	if err != nil {
		return nil, err
	}
	p, err := collection.ParsePiece(body)
	return p.Elements, err
}

func (s *elementSpool) close() {
	if s.spool != nil {
		s.spool.Close()
	}
}
