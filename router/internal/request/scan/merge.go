package scan

import (
	"bytes"
	"container/heap"
	"context"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/api/calls"
	"github.com/miruvor/miruvor/router/internal/request/dispatch"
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
//     own cursor if the store's response omits it, or if the scan turns out to be long.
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
}

// leadersOf returns the functions with which a scan reads from the current leader of each shard. The route cache must
// have received a table before the scan begins.
func leadersOf(cache *routes.Cache, fetch fetcher) source {
	divide := func(hashes partition.Range) []parts.Piece { return parts.Divide(cache.Table(), hashes) }
	return source{divide: divide, fetch: fetch}
}

// fetcher requests a page from a shard, and calls the callback exactly once. The response is nil if the shard has
// been replaced, as by a split.
type fetcher func(ctx context.Context, from parts.Pin, page *kvpb.ScanPageRequest, respond func(*kvpb.Response))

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
	for _, group := range parts.ByLeader(pieces) {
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

// cursor reads a scan's records from one shard, or from several shards whose records one store merges.
type cursor struct {
	merge  *merge
	pieces []parts.Piece
	// One request can read several shards of a store, but is addressed to only one of them. target is that shard,
	// with its hash range.
	target parts.Piece
	// merged is true if this cursor was opened to read several shards that one store leads. The store then merges
	// their records into one sorted page.
	merged bool
	// reduced is true if the cursor asked a store for several shards, but the response covered only some. Before the
	// next page, the scan replaces this cursor with a separate cursor for each shard.
	reduced bool
	// perShard is the page size limit for one shard, in bytes. A page that covers three shards may be three times as
	// large.
	perShard  int
	remaining span // the key range that is still to be read from the store
	page      int  // the byte limit of the next page; doubles with each page, up to "max"
	max       int
	pages     int // how many pages have been requested

	records  []*kvpb.Record
	held     int                 // the extra memory that is reserved because a record exceeds the page size
	more     bool                // the shard may have more records
	next     chan *kvpb.Response // the page in flight
	fetching bool                // a page is in flight
}

func (c *cursor) head() []byte { return c.records[0].Key }

// share estimates how many of the scan's remaining records will come from this cursor's shards. It uses the larger of
// two estimates, plus a margin:
//   - Each shard contributes in proportion to the width of its hash range.
//   - All shards contribute equally. This matters because a shard with very few hashes can still hold a whole
//     namespace.
func (c *cursor) share() uint64 {
	if c.merge.shards == 1 || c.merge.limit > math.MaxUint32 {
		return c.merge.limit
	}
	even := float64(c.merge.limit) * float64(len(c.pieces)) / float64(c.merge.shards)
	byHashes := c.merge.limit * hashesOf(c.pieces) / c.merge.hashes
	mean := max(even, float64(byHashes))
	return min(c.merge.limit, uint64(math.Ceil(mean+2*math.Sqrt(mean))))
}

// requestPage asks the store for the cursor's next page of records. The first request asks for only as many records
// as the shard is expected to contribute. That estimate is far too low if many keys have the same hash tag, so each
// further request asks for twice as many.
func (c *cursor) requestPage() {
	limit := uint32(min(c.merge.limit, c.share()<<min(c.pages, maxDoublings), math.MaxUint32))
	r := &kvpb.ScanPageRequest{
		Start: c.remaining.start, End: c.remaining.end, Limit: limit, MaxBytes: uint32(c.page),
		Reverse: c.remaining.reverse, KeysOnly: c.remaining.keysOnly, Stale: c.remaining.stale,
		FirstOfAll: c.pages == 0 && c.merge.ofAll,
		// If the client accepts only strings, the scan must fail when it reaches a collection. Leave that check to
		// merge.pop, and let the store return all types. The store reads ahead, so it could fail on a key that the
		// scan would never reach.
		WithTypes: true,
		WithHeads: c.remaining.withPieces || c.remaining.withHeads,
		WithSizes: c.remaining.withSizes,
	}
	if c.merged {
		r.Others = parts.Others(c.pieces, c.target.Pin.Shard)
	}
	c.page = min(2*c.page, c.max)
	c.pages++
	c.fetching = true
	next := c.next
	c.merge.from.fetch(c.merge.ctx, c.target.Pin, r, func(response *kvpb.Response) {
		next <- c.merge.held.Admit(response, c.excess(response.GetScanPage().GetRecords()))
	})
}

// excess returns how much extra memory a page of records needs, beyond the scan's normal buffer. A page can end with
// one value that is larger than the page size limit. The result is that value's length, or 0 if there is none.
func (c *cursor) excess(records []*kvpb.Record) int {
	if len(records) == 0 || len(records[len(records)-1].Value) <= c.max {
		return 0
	}
	return len(records[len(records)-1].Value)
}

// errReopen tells a scan to replace one of its cursors with new ones. There are two causes:
//   - The cursor's shard no longer exists, for example after a split.
//   - The cursor reads several shards, and each of them now needs its own cursor.
var errReopen = errors.New("the pieces need new cursors")

// nextPage loads the next page and prefetches another if it is likely to be needed. It returns
// false at the end of the shard. A page is empty if all its keys had expired.
func (c *cursor) nextPage() (bool, error) {
	c.merge.held.Release(c.held)
	c.records, c.held = nil, 0
	for c.more && len(c.records) == 0 {
		if c.merged && (c.reduced || c.pages == maxMergedPages) && !c.fetching {
			return false, errReopen
		}
		if !c.fetching {
			c.requestPage()
		}
		var response *kvpb.Response
		select {
		case response = <-c.next:
			c.fetching = false
		case <-c.merge.ctx.Done():
			return false, c.merge.ctx.Err()
		}
		if response == nil {
			return false, errReopen
		}
		if d := response.GetError(); d != nil {
			return false, kvpb.Error(d)
		}
		page := response.GetScanPage()
		c.records, c.more = page.Records, page.More
		if err := c.verify(page); err != nil {
			return false, err
		}
		c.keepOwnRecords()
		if c.merged {
			c.releaseLeftOut(page)
		}
		if !c.more {
			break
		}
		c.remaining.skipPast(page.Last)
		if !c.merged && uint64(len(c.records)) < c.share() && c.held <= dispatch.LargeValueBytes {
			c.requestPage()
		}
	}
	return len(c.records) > 0, nil
}

// The cursor c can ask a store for several shards in one request, but the store may answer for only some.
// releaseLeftOut moves each omitted shard to a cursor of its own. The new cursors start at the position of c, so call
// releaseLeftOut before advancing c.
func (c *cursor) releaseLeftOut(page *kvpb.ScanPageResponse) {
	covered, leftOut := parts.Covered(c.pieces, c.target.Pin.Shard, page)
	c.pieces, c.reduced = covered, len(leftOut) > 0
	c.merge.reopen(c, leftOut)
}

// keepOwnRecords drops the buffered records that lie outside the cursor's hash range, and releases their reserved
// memory.
//
// Such records appear if a split is rolled back during the scan. The cursors of both child shards then read the whole
// parent shard.
func (c *cursor) keepOwnRecords() {
	admitted := c.excess(c.records)
	c.records = c.target.Own(c.records)
	c.held = min(admitted, c.excess(c.records))
	c.merge.held.Release(admitted - c.held)
}

// verify checks what the merge relies on. A page must be sorted and within the requested range. If more records
// follow, the page must name the key at which it ends.
func (c *cursor) verify(page *kvpb.ScanPageResponse) error {
	if n := len(page.Records); page.More && len(page.Last) == 0 && n > 0 {
		page.Last = page.Records[n-1].Key // stores of earlier releases do not set Last
	}
	if page.More && !c.remaining.holds(page.Last) {
		return fault(c.target.Pin.Shard, "a page that continues outside the requested range")
	}
	for i, r := range c.records {
		if i > 0 && !c.merge.precedes(c.records[i-1].Key, r.Key) {
			return fault(c.target.Pin.Shard, fmt.Sprintf("key %q out of order", r.Key))
		}
		if !c.remaining.holds(r.Key) {
			return fault(c.target.Pin.Shard, fmt.Sprintf("key %q, which is outside the requested range", r.Key))
		}
	}
	return nil
}

func (s *span) holds(key []byte) bool {
	return len(key) > 0 && bytes.Compare(key, s.start) >= 0 && (len(s.end) == 0 || bytes.Compare(key, s.end) < 0)
}

func fault(shard ident.ShardID, what string) error {
	d := kvpb.Detail(kvpb.Reason_REASON_FAULT, "shard %d answered a scan with %s", shard, what)
	d.Shard = uint64(shard)
	return kvpb.Error(d)
}
