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

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/tools/miructl/bulk"
)

const (
	// sortBytes is how many bytes of records are sorted in memory at a time, before they are written to a temporary
	// file.
	sortBytes = 32 << 20
	// recordBytes estimates the memory of a record without its key and value.
	recordBytes = 160
	// marksPerBatch is how many places of a sorted batch are remembered, so that a reader can begin near its range.
	marksPerBatch  = 32
	runBufferBytes = 8 << 10
	// mergeBytes bounds the memory of concurrent readers. One reader may need more.
	mergeBytes = 128 << 20
)

// sorter is an external merge sort for the records of incremental backups. It sorts by key, and records with the same
// key keep their order. It writes sorted batches to a temporary file. The merged result is not stored, so each pass
// over the records merges the batches as it reads.
type sorter struct {
	limit int64
	// pending holds the records that wait to be sorted and written to the temporary file. "bytes" estimates their
	// memory.
	pending []*kvpb.Record
	bytes   int64
	// spool is the temporary file. It is nil until the first sorted records are written.
	spool *bulk.Spool
	// readerBytes bounds the memory of one reader, which holds a buffer and a record of each batch.
	readerBytes int64
	batches     []sortedBatch
}

// sortedBatch locates a batch in the temporary file. Its first record has a mark.
type sortedBatch struct {
	marks []mark
	end   int64
}

type mark struct {
	key    []byte
	offset int64
}

func (s *sorter) add(r *kvpb.Record) error {
	s.pending = append(s.pending, r)
	s.bytes += sizeOf(r) + int64(len(r.Edit.GetRuns())) + recordBytes
	if s.bytes < s.limit {
		return nil
	}
	return tempError(s.spill())
}

// spill sorts the buffered records, and appends them to the temporary file as one batch. It drops a record if a later
// one in the batch replaces the key's whole value.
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
	kept := slices.DeleteFunc(s.pending, func(r *kvpb.Record) bool { return r == nil })
	var marks []mark
	var largest int64
	for i, r := range kept {
		largest = max(largest, sizeOf(r))
		if i%(len(kept)/marksPerBatch+1) == 0 {
			marks = append(marks, mark{r.Key, s.spool.End})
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
	s.batches = append(s.batches, sortedBatch{marks, s.spool.End})
	s.readerBytes += runBufferBytes + largest
	return s.spool.Flush()
}

// maxReaders returns how many goroutines should read at once.
func (s *sorter) maxReaders() int { return int(max(1, mergeBytes/max(1, s.readerBytes))) }

// records yields the added records of a range in sorted order, and stops at the first error. The caller owns the
// records. After a spill, several goroutines may read at once.
func (s *sorter) records(keys keyRange) iter.Seq2[*kvpb.Record, error] {
	return func(yield func(*kvpb.Record, error) bool) {
		if err := s.merge(keys, yield); err != nil {
			yield(nil, tempError(err))
		}
	}
}

func (s *sorter) merge(keys keyRange, yield func(*kvpb.Record, error) bool) error {
	if err := s.spill(); err != nil {
		return err
	}
	var runs runHeap
	for i, batch := range s.batches {
		below, _ := slices.BinarySearchFunc(batch.marks, keys.after, func(m mark, key []byte) int { return bytes.Compare(m.key, key) })
		start := batch.marks[max(0, below-1)].offset
		run := &sortedRun{order: i, from: bufio.NewReaderSize(io.NewSectionReader(s.spool, start, batch.end-start), runBufferBytes)}
		if err := run.advance(); err != nil {
			return err
		}
		runs = append(runs, run)
	}
	heap.Init(&runs)
	for len(runs) > 0 && !keys.endsBefore(runs[0].record.Key) {
		if r := runs[0].record; bytes.Compare(r.Key, keys.after) > 0 && !yield(r, nil) {
			break
		}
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

// sortedRun reads one sorted batch of records (a run of the merge sort) from the temporary file.
type sortedRun struct {
	// order is the index of this run in the temporary file. Among records with the same key, those of an earlier run
	// come first.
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

// runHeap merges runs. It is a heap.Interface that keeps the run with the lowest current record on top.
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

// writeFrame appends some bytes to the temporary file, preceded by their length as a varint.
func writeFrame(to *bulk.Spool, body []byte) error {
	head := binary.AppendUvarint(to.AvailableBuffer(), uint64(len(body)))
	to.End += int64(len(head) + len(body))
	_, _ = to.Write(head) // If this write fails, the buffered writer returns the same error below.
	_, err := to.Write(body)
	return err
}

// readFrame reads a varint length, and returns that many bytes. It returns io.EOF after the last frame.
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
