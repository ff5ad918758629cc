package scan

import (
	"bytes"
	"container/heap"
	"context"
	"errors"
	"math"
	"math/rand/v2"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/api/calls"
	"github.com/miruvor/miruvor/router/routing/parts"
	"github.com/miruvor/miruvor/router/routing/routes"
	"github.com/miruvor/miruvor/shard/collection"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/partition"
	"github.com/miruvor/miruvor/shard/write"
)

// merge yields the records of all shards in key order.
//
// Keys are hashed, so any key range is spread over the shards. Each shard has a cursor, which holds one page of
// records and prefetches the next. A heap orders the cursors by their first key.
//
//   - A record is yielded only when every shard's next key is known. One slow shard therefore stalls the scan.
//   - Because records come in order, a page token needs to hold only the last key returned.
//   - Pages start small and double in size, so a scan with a low limit reads little more than it returns.
//   - All pages together fit in Config.WindowBytes. A record that is larger than a page counts against a separate
//     memory limit.
//   - When a shard splits, each child gets a cursor that continues after the last key read from the parent (S20).
//   - At first, the shards that one store leads share a cursor, and that store merges their records. A shard gets its
//     own cursor if the store's response omits it, or if the scan turns out to be long. A stale scan groups the shards
//     by their nearest replicas instead.
//
// The goroutine of the Scan call owns the merge.
type merge struct {
	ctx    context.Context
	span   span
	limit  uint64 // records still to return
	shards int    // how many shards, or parts of shards, the scan reads, including finished ones
	hashes uint64 // the total width of the hash ranges that the scan reads
	// ofAll is true while a scan of all shards requests its first pages. It tells the stores to count the scan in
	// their load statistics. If such scans are frequent, the placement driver avoids splits, because every new shard
	// makes them more expensive (S25).
	ofAll   bool
	from    source
	held    *calls.Gathering // accounts for the memory of records that are larger than a page
	cursors []*cursor        // a heap, ordered by each cursor's first record; no cursor here is empty
	// empty holds the cursors that have run out of buffered records. Each must receive its next page before the scan
	// can return another record.
	empty []*cursor
}

// source holds the functions with which a scan reads its records. They read either the live shards, or a cut.
type source struct {
	divide func(partition.Range) []parts.Piece
	fetch  fetcher
	// nearest chooses the store for a shard of a stale scan, or returns zero. It may be nil.
	nearest func(*routes.Route) ident.StoreID
}

// leadersOf returns the functions with which a scan reads from the current leader of each shard. The route cache must
// have received a table before the scan begins.
func leadersOf(cache *routes.Cache, fetch fetcher) source {
	divide := func(hashes partition.Range) []parts.Piece { return parts.Divide(cache.Table(), hashes) }
	return source{divide: divide, fetch: fetch}
}

// fetcher requests a page from a shard, and calls the callback exactly once. The response is nil if the shard has
// been replaced, as by a split.
type fetcher func(ctx context.Context, from parts.Piece, page *kvpb.ScanPageRequest, respond func(*kvpb.Response))

// span holds the range of keys and the options that a scan sends to every shard.
type span struct {
	start, end []byte // the end is exclusive; an empty end sets no upper bound
	reverse    bool
	keysOnly   bool
	anyType    bool // the client accepts collections
	withPieces bool
	withHeads  bool // the value of a collection is its head, which only the router may see
	withSizes  bool
	stale      *kvpb.Stale
}

// newMerge reads nothing yet.
func newMerge(ctx context.Context, from source, r *kvpb.ScanRequest, s span, held *calls.Gathering) *merge {
	m := &merge{ctx: ctx, span: s, limit: r.Limit, from: from, held: held}
	if m.limit == 0 {
		m.limit = math.MaxUint64
	}
	return m
}

func spanOf(r *kvpb.ScanRequest) (span, *kvpb.ErrorDetail) {
	s := span{reverse: r.Reverse, keysOnly: r.KeysOnly, anyType: r.KeysOnly || r.WithTypes, withPieces: r.WithPieces, withSizes: r.WithSizes, stale: r.Stale}
	s.start, s.end = bounds(r.Prefix, r.Start, r.End)
	if len(r.PageToken) == 0 {
		return s, nil
	}
	last, d := lastKey(r)
	if d != nil {
		return s, d
	}
	s.skipPast(last)
	return s, nil
}

// skipPast narrows the span to the keys that follow the given key in scan order.
func (s *span) skipPast(key []byte) {
	if s.reverse {
		s.end = key
		return
	}
	s.start = append(bytes.Clone(key), 0)
}

// stopAt narrows the span to the given key and those that precede it in scan order.
func (s *span) stopAt(key []byte) {
	if s.reverse {
		s.start = key
		return
	}
	s.end = append(bytes.Clone(key), 0)
}

// begin starts the scan. It requests the first page from every shard that overlaps the given hash range, and waits
// for the responses. "window" is how many bytes the whole scan may buffer.
func (m *merge) begin(hashes partition.Range, window int) error {
	m.ofAll = hashes == partition.Whole
	m.open(hashes, m.span, window)
	err := m.fill()
	// m.ofAll makes a cursor's first request tell the store to count this scan in its load statistics. Clear the
	// flag, or the cursors that are opened after a split would count the scan again.
	m.ofAll = false
	return err
}

// open creates cursors for the shards that overlap the given hash range. Each cursor requests its first page of records
// within the key range s. Together, the new cursors may buffer "window" bytes.
func (m *merge) open(hashes partition.Range, s span, window int) {
	pieces := m.from.divide(hashes)
	m.shards += len(pieces)
	m.hashes += hashesOf(pieces)
	perShard := min(command.MaxValue, max(minPageBytes, window/(2*len(pieces))))
	if s.stale != nil && m.from.nearest != nil {
		parts.Aim(pieces, m.from.nearest)
	}
	m.openCursors(pieces, s, perShard)
}

// openCursors creates a cursor for each group of pieces that one store serves.
func (m *merge) openCursors(pieces []parts.Piece, s span, perShard int) {
	for _, group := range parts.ByStore(pieces) {
		c := &cursor{
			merge:  m,
			pieces: group,
			// One request reads all the shards that a store leads, but is addressed to just one of them. Pick that
			// shard at random. Load statistics attribute the whole page to it, so a fixed choice would make one shard
			// look busy.
			target:    group[rand.IntN(len(group))],
			merged:    len(group) > 1,
			remaining: s,
			perShard:  perShard,
			max:       min(command.MaxValue, perShard*len(group)),
			next:      make(chan *kvpb.Response, 1),
			more:      true,
		}
		c.page = min(firstPageBytes*len(group), c.max)
		c.requestPage()
		m.empty = append(m.empty, c)
	}
}

// reopen hands the given hash ranges over from the cursor c to new cursors, for example after a split. The new
// cursors continue the scan at the key that c has reached, with the same buffer size per range.
func (m *merge) reopen(c *cursor, pieces []parts.Piece) {
	for i, p := range pieces {
		m.shards--
		m.hashes -= hashesOf(pieces[i : i+1])
		m.open(p.Hashes, c.remaining, 2*c.perShard)
	}
}

func hashesOf(pieces []parts.Piece) (total uint64) {
	for _, p := range pieces {
		total += uint64(p.Hashes.Last-p.Hashes.First) + 1
	}
	return total
}

// fill waits for the next page of each cursor that has run out of records. It puts the cursors that get more records
// into the heap.
func (m *merge) fill() error {
	for len(m.empty) > 0 {
		c := m.empty[0]
		m.empty = m.empty[1:]
		more, err := c.nextPage()
		switch {
		case errors.Is(err, errReopen):
			m.reopen(c, c.pieces)
		case err != nil:
			return err
		case more:
			heap.Push(m, c)
		}
	}
	return nil
}

// pop returns the scan's next record, or nil at the end. An error ends the scan. If pop returns both a record and an
// error, the record is still valid.
func (m *merge) pop() (*kvpb.Record, error) {
	if m.limit == 0 || len(m.cursors) == 0 {
		return nil, nil
	}
	c := m.cursors[0]
	record := c.records[0]
	if record.Type != kvpb.ValueType_VALUE_TYPE_STRING && !m.span.anyType {
		return nil, kvpb.Error(write.ScanMetCollection(record.Key, collection.Type(record.Type)))
	}
	if record.Type != kvpb.ValueType_VALUE_TYPE_STRING && !m.span.withHeads {
		record.Value = calls.PieceInHead(record.Type, record.Value)
	}
	c.records = c.records[1:]
	m.limit--
	if m.limit == 0 {
		return record, nil
	}
	return record, m.fixHeap(c)
}

// more reports whether records may follow the last one returned.
func (m *merge) more() bool {
	for i, c := range m.cursors {
		if i > 0 || len(c.records) > 0 || c.more {
			return true
		}
	}
	return false
}

// A scan keeps its cursors in a heap, ordered by their next key. fixHeap restores that order after a record was taken
// from the top cursor, c.
func (m *merge) fixHeap(c *cursor) error {
	if len(c.records) > 0 {
		heap.Fix(m, 0)
		return nil
	}
	// The top cursor, c, has run out of records. The heap compares cursors by their first record, so c must leave it.
	// Move the last cursor into its place.
	last := len(m.cursors) - 1
	m.cursors[0] = m.cursors[last]
	m.cursors = m.cursors[:last]
	if last > 0 {
		heap.Fix(m, 0)
	}
	m.empty = append(m.empty, c)
	return m.fill()
}

// Len, Less, Swap, Push and Pop are for container/heap.
func (m *merge) Len() int { return len(m.cursors) }

// Less orders cursors by their first key in the direction of the scan.
func (m *merge) Less(i, j int) bool {
	return m.precedes(m.cursors[i].head(), m.cursors[j].head())
}

func (m *merge) precedes(a, b []byte) bool {
	if m.span.reverse {
		return bytes.Compare(a, b) > 0
	}
	return bytes.Compare(a, b) < 0
}

func (m *merge) Swap(i, j int) { m.cursors[i], m.cursors[j] = m.cursors[j], m.cursors[i] }

func (m *merge) Push(c any) { m.cursors = append(m.cursors, c.(*cursor)) }

// Pop is unused.
func (m *merge) Pop() any { panic("only fixHeap removes cursors") }
