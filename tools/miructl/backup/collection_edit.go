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

// keyState accumulates the effect of consecutive incremental backups on one key.
//
// Each backup may replace the key, delete it, or edit it. An edit lists the elements that were inserted into or
// removed from a large collection (B10). Applying the edits one by one would rewrite the collection each time. So
// keyState.accept merges all edits into one, and keyState.emit applies the result in a single pass. The inserted
// elements wait in a temporary file.
type keyState struct {
	// version is the key's version after all changes that have been processed so far. It is zero while the key does
	// not exist.
	version uint64
	// The field "last" describes the latest change to the key. If this change spans several records of a backup, the
	// field holds the record that begins it.
	last *kvpb.Record
	// The flag "whole" is true if the record s.last alone gives the key's state. This is the case for a string, a
	// deletion, or a collection that fits into one record.
	whole bool
	// replaced is true if an incremental backup has replaced the key's whole value. The key's earlier value is then
	// ignored. The insertions and removals in s.edits start from an empty collection.
	replaced bool
	edits    edit.Series
	// The counter "missing" is how many inserted elements remain to be read. An incremental backup first announces
	// how many elements it inserts into a collection. The elements then follow in one or more records.
	missing uint64
	// elements holds the elements that the incremental backups insert into the collection.
	elements *elementSpool
}

// accept processes the key's next record from an incremental backup. The records must come in order, the oldest
// backup first.
func (s *keyState) accept(r *kvpb.Record) error {
	if keysIn(r) > 0 {
		if err := s.begin(r); err != nil || s.whole {
			return err
		}
	}
	return s.addPiece(r)
}

// The method "begin" processes the first record of a change to the key. A change that replaces or deletes the key
// discards all earlier changes. A change that inserts and removes elements is added to s.edits.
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

// addPiece stores the collection elements that one record holds. They are either inserted into the existing
// collection, or part of a new collection that replaces it.
func (s *keyState) addPiece(r *kvpb.Record) error {
	p, _ := collection.ParsePiece(r.Value) // the value was validated when the record was read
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

// emit computes the key's value after all incremental backups, and passes its records to the second callback.
//
// If the backups merely insert and remove elements of a collection, the result depends on the old collection. The
// callback "former" must supply the old collection's records, one per call, and then nil.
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

// formerElements reads a collection's elements in order, as they were before the incremental backups are applied.
type formerElements struct {
	next  func() (*kvpb.Record, error)
	piece collection.Piece
}

// copy passes elements of the old collection to the callback. The old collection is the key's value before any
// incremental backup is applied. The elements are those at the positions [from, from+count). The range may extend
// beyond the collection's end.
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

// pieceWriter splits the elements of one collection into chunks (pieces), and emits each chunk as a backup record.
type pieceWriter struct {
	// like is the template for the emitted records. They copy its key, type, version and expiry.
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

// elementSpool is a temporary file of collection elements. The elements are numbered from 1, and can be read in any
// order. To save memory, they are stored in small groups, with one file offset per group instead of one per element.
type elementSpool struct {
	// spool is the temporary file. It is created only when the first group of elements is full, and is nil until
	// then.
	spool *bulk.Spool
	// Elements are written to the file in groups of a fixed count. starts[i] is the file offset of group i.
	starts []int64
	// open buffers the newest elements until there are enough of them to write to the file.
	open []collection.Element
}

// groupElements is how many elements an elementSpool writes and reads as one group. Each group needs an 8-byte file
// offset in memory. Larger groups would save memory, but would make reading a single element more expensive.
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
