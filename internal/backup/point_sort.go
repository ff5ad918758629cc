package backup

import (
	"bufio"
	"bytes"
	"cmp"
	"container/heap"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"iter"
	"slices"

	"github.com/miruvor/miruvor/internal/bulk"
	"github.com/miruvor/miruvor/proto/kvpb"
)

const (
	// sortBytes of records are sorted in memory.
	sortBytes = 32 << 20
	// recordBytes is about the memory of a record without its key and value.
	recordBytes = 160
)

// sorter orders the records of deltas by key, and keeps the order of each key's records. It writes sorted
// runs to a temporary file, and merges them for each reader.
type sorter struct {
	limit   int64
	pending []*kvpb.Record
	bytes   int64
	spool   *bulk.Spool // nil before the first run
	ends    []int64     // of the runs in spool
}

func (s *sorter) add(r *kvpb.Record) error {
	s.pending = append(s.pending, r)
	s.bytes += sizeOf(r) + int64(len(r.Edit.GetRuns())) + recordBytes
	if s.bytes < s.limit {
		return nil
	}
	return tempError(s.spill())
}

// spill writes a run. It leaves out what a later record of the run replaces.
func (s *sorter) spill() (err error) {
	if len(s.pending) == 0 {
		return nil
	}
	if s.spool == nil {
		if s.spool, err = bulk.NewSpool(); err != nil {
			return err
		}
	}
	slices.SortStableFunc(s.pending, func(a, b *kvpb.Record) int { return bytes.Compare(a.Key, b.Key) })
	var replacedKey []byte
	for i, r := range slices.Backward(s.pending) {
		if bytes.Equal(r.Key, replacedKey) {
			s.pending[i] = nil
		} else if keysIn(r) > 0 && r.Edit == nil {
			replacedKey = r.Key
		}
	}
	for _, r := range s.pending {
		if r == nil {
			continue
		}
		body, err := r.MarshalVT()
		if err != nil {
			return err
		}
		if err := writeFrame(s.spool, body); err != nil {
			return err
		}
	}
	s.pending, s.bytes = nil, 0
	s.ends = append(s.ends, s.spool.End)
	return s.spool.Flush()
}

// records yields all that were added, and stops at the first error. They are the caller's.
func (s *sorter) records() iter.Seq2[*kvpb.Record, error] {
	return func(yield func(*kvpb.Record, error) bool) {
		if err := s.merge(yield); err != nil {
			yield(nil, tempError(err))
		}
	}
}

func (s *sorter) merge(yield func(*kvpb.Record, error) bool) error {
	if err := s.spill(); err != nil {
		return err
	}
	var runs runHeap
	start := int64(0)
	for i, end := range s.ends {
		run := &sortedRun{order: i, from: bufio.NewReaderSize(io.NewSectionReader(s.spool, start, end-start), 32<<10)}
		if err := run.advance(); err != nil {
			return err
		}
		runs = append(runs, run)
		start = end
	}
	heap.Init(&runs)
	for len(runs) > 0 && yield(runs[0].record, nil) {
		switch err := runs[0].advance(); {
		case errors.Is(err, io.EOF):
			heap.Pop(&runs)
		case err != nil:
			return err
		default:
			heap.Fix(&runs, 0)
		}
	}
	return nil
}

func (s *sorter) close() {
	if s.spool != nil {
		s.spool.Close()
	}
}

type sortedRun struct {
	order  int
	from   *bufio.Reader
	record *kvpb.Record
}

func (r *sortedRun) advance() error {
	body, err := readFrame(r.from)
	if err != nil {
		return err
	}
	r.record = &kvpb.Record{}
	return r.record.UnmarshalVT(body)
}

// runHeap implements heap.Interface.
type runHeap []*sortedRun

func (h runHeap) Len() int      { return len(h) }
func (h runHeap) Swap(i, j int) { h[i], h[j] = h[j], h[i] }
func (h *runHeap) Push(run any) { *h = append(*h, run.(*sortedRun)) }

func (h runHeap) Less(i, j int) bool {
	return cmp.Or(bytes.Compare(h[i].record.Key, h[j].record.Key), h[i].order-h[j].order) < 0
}

func (h *runHeap) Pop() any {
	last := (*h)[len(*h)-1]
	*h = (*h)[:len(*h)-1]
	return last
}

// writeFrame appends bytes behind their length.
func writeFrame(to *bulk.Spool, body []byte) error {
	head := binary.AppendUvarint(to.AvailableBuffer(), uint64(len(body)))
	to.End += int64(len(head) + len(body))
	_, _ = to.Write(head) // the next write returns its error
	_, err := to.Write(body)
	return err
}

func readFrame(from *bufio.Reader) ([]byte, error) {
	size, err := binary.ReadUvarint(from)
	if err != nil {
		return nil, err
	}
	body := make([]byte, size)
	_, err = io.ReadFull(from, body)
	return body, err
}

func tempError(err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("the temporary copy of the deltas: %w; set TMPDIR to a directory with room for all deltas since a base", err)
}
