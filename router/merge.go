package router

import (
	"bytes"
	"container/heap"
	"context"
	"fmt"
	"math"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/routes"
	"github.com/miruvor/miruvor/shard/command"
)

// merge yields the records of all shards in key order. Each shard has a cursor
// that holds one page and has the next one under way, so a record leaves as
// soon as every shard has shown its next key.
//
// Owned by the goroutine of the Scan call.
type merge struct {
	ctx     context.Context
	asked   span
	limit   uint64 // records still wanted
	shards  int    // that were asked at first
	fetch   fetcher
	cursors []*cursor // a heap by the first record; none is empty
}

// fetcher asks a shard for a page and hands it to land, exactly once.
type fetcher func(ctx context.Context, from pinned, page *kvpb.ScanPageRequest, land func(*kvpb.Response))

// span is what a scan asks of every shard.
type span struct {
	start, end []byte // end is exclusive, empty means none
	reverse    bool
	keysOnly   bool
	stale      *kvpb.Stale
}

const (
	firstPageBytes = 16 << 10
	minPageBytes   = 4 << 10
)

// newMerge asks every shard that may hold keys of the span for a first page.
// window is what all cursors together may hold.
func newMerge(ctx context.Context, table *routes.Table, r *kvpb.ScanRequest, asked span, window int, fetch fetcher) *merge {
	m := &merge{ctx: ctx, asked: asked, limit: r.Limit, fetch: fetch}
	if m.limit == 0 {
		m.limit = math.MaxUint64
	}
	shards := shardsOf(table, r.Prefix)
	m.shards = len(shards)
	page := min(command.MaxValue, max(minPageBytes, window/(2*len(shards))))
	for _, route := range shards {
		c := &cursor{
			merge: m,
			from:  pinned{route.Shard, route.Epoch.Version},
			rest:  m.asked,
			page:  min(firstPageBytes, page),
			max:   page,
			next:  make(chan *kvpb.Response, 1),
			more:  true,
		}
		c.ask()
		m.cursors = append(m.cursors, c)
	}
	return m
}

func spanOf(r *kvpb.ScanRequest) (span, *kvpb.ErrorDetail) {
	s := span{reverse: r.Reverse, keysOnly: r.KeysOnly, stale: r.Stale}
	s.start, s.end = bounds(r.Prefix, r.Start, r.End)
	if len(r.PageToken) == 0 {
		return s, nil
	}
	last, d := lastKey(r)
	if d != nil {
		return s, d
	}
	s.pass(last)
	return s, nil
}

func bounds(prefix, start, end []byte) (from, to []byte) {
	if len(prefix) > 0 {
		return prefix, kvpb.PrefixEnd(prefix)
	}
	return start, end
}

// pass leaves a key behind.
func (s *span) pass(key []byte) {
	if s.reverse {
		s.end = key
		return
	}
	s.start = append(bytes.Clone(key), 0)
}

// begin waits for the first page of every shard.
func (m *merge) begin() error {
	all := m.cursors
	m.cursors = m.cursors[:0:0]
	for _, c := range all {
		more, err := c.turn()
		if err != nil {
			return err
		}
		if more {
			m.cursors = append(m.cursors, c)
		}
	}
	heap.Init(m)
	return nil
}

// pop returns the next record, nil at the end. A record may come with an error:
// then it is the last one.
func (m *merge) pop() (*kvpb.Record, error) {
	if m.limit == 0 || len(m.cursors) == 0 {
		return nil, nil
	}
	c := m.cursors[0]
	record := c.records[0]
	c.records = c.records[1:]
	m.limit--
	if m.limit == 0 {
		return record, nil
	}
	return record, m.settle(c)
}

// more reports whether anything may be left behind the last record.
func (m *merge) more() bool {
	for i, c := range m.cursors {
		if i > 0 || len(c.records) > 0 || c.more {
			return true
		}
	}
	return false
}

// settle restores the heap after the first cursor has moved on.
func (m *merge) settle(c *cursor) error {
	if len(c.records) > 0 {
		heap.Fix(m, 0)
		return nil
	}
	more, err := c.turn()
	if err != nil {
		return err
	}
	if more {
		heap.Fix(m, 0)
		return nil
	}
	// Pop would compare the empty cursor, so the last one takes its place.
	last := len(m.cursors) - 1
	m.cursors[0] = m.cursors[last]
	m.cursors = m.cursors[:last]
	if last > 0 {
		heap.Fix(m, 0)
	}
	return nil
}

// Len, Less, Swap, Push and Pop are for container/heap.
func (m *merge) Len() int { return len(m.cursors) }

// Less orders cursors by their first key in the direction of the scan.
func (m *merge) Less(i, j int) bool {
	return m.precedes(m.cursors[i].head(), m.cursors[j].head())
}

func (m *merge) precedes(a, b []byte) bool {
	if m.asked.reverse {
		return bytes.Compare(a, b) > 0
	}
	return bytes.Compare(a, b) < 0
}

func (m *merge) Swap(i, j int) { m.cursors[i], m.cursors[j] = m.cursors[j], m.cursors[i] }

// Push and Pop are not needed: cursors leave by settle and none joins.
func (m *merge) Push(any) { panic("a merge takes no further cursors") }
func (m *merge) Pop() any { panic("a cursor leaves a merge by settle") }

// cursor is one shard's part of a scan.
type cursor struct {
	merge *merge
	from  pinned
	rest  span // what has not been asked for, or is being asked for
	page  int  // bytes of the next page; doubles up to max
	max   int
	pages int // asked for

	records []*kvpb.Record
	more    bool                // the shard may have more behind the records
	next    chan *kvpb.Response // the page under way
	flying  bool                // there is one
}

func (c *cursor) head() []byte { return c.records[0].Key }

// share is about how many of the records still wanted are this shard's. Keys are
// spread by their hashes, so that few shards have much more than the mean.
func (c *cursor) share() uint64 {
	if c.merge.shards == 1 || c.merge.limit > math.MaxUint32 {
		return c.merge.limit
	}
	mean := float64(c.merge.limit) / float64(c.merge.shards)
	return min(c.merge.limit, uint64(math.Ceil(mean+2*math.Sqrt(mean))))
}

// maxDoublings bounds how far pages grow beyond the share.
const maxDoublings = 16

// ask sends for the next page. A shard that has more than its share, because keys
// have a tag in common, is asked for twice as many with each page.
func (c *cursor) ask() {
	limit := uint32(min(c.merge.limit, c.share()<<min(c.pages, maxDoublings), math.MaxUint32))
	r := &kvpb.ScanPageRequest{
		Start: c.rest.start, End: c.rest.end, Limit: limit, MaxBytes: uint32(c.page),
		Reverse: c.rest.reverse, KeysOnly: c.rest.keysOnly, Stale: c.rest.stale,
	}
	c.page = min(2*c.page, c.max)
	c.pages++
	c.flying = true
	next := c.next
	c.merge.fetch(c.merge.ctx, c.from, r, func(answer *kvpb.Response) { next <- answer })
}

// turn puts the next page in place of the empty one, and sends for the one
// behind it unless it is likely that nobody will want that. It is false at the
// end of the shard. A page may be empty because all that it passed had expired.
func (c *cursor) turn() (bool, error) {
	c.records = nil
	for c.more && len(c.records) == 0 {
		if !c.flying {
			c.ask()
		}
		var answer *kvpb.Response
		select {
		case answer = <-c.next:
			c.flying = false
		case <-c.merge.ctx.Done():
			return false, c.merge.ctx.Err()
		}
		if d := answer.GetError(); d != nil {
			return false, kvpb.Error(d)
		}
		page := answer.GetScanPage()
		c.records, c.more = page.Records, page.More
		if err := c.verify(page); err != nil {
			return false, err
		}
		if !c.more {
			break
		}
		c.rest.pass(page.Last)
		if uint64(len(c.records)) < c.share() {
			c.ask()
		}
	}
	return len(c.records) > 0, nil
}

// verify asserts what the merge builds on: a page is sorted and within what was
// asked for, and says where it ends if there is more.
func (c *cursor) verify(page *kvpb.ScanPageResponse) error {
	if n := len(page.Records); page.More && len(page.Last) == 0 && n > 0 {
		page.Last = page.Records[n-1].Key // a store of an earlier version
	}
	if page.More && !c.rest.holds(page.Last) {
		return fault(c.from.shard, "a page that goes on outside of what was asked for")
	}
	for i, r := range c.records {
		if i > 0 && !c.merge.precedes(c.records[i-1].Key, r.Key) {
			return fault(c.from.shard, fmt.Sprintf("key %q out of order", r.Key))
		}
		if !c.rest.holds(r.Key) {
			return fault(c.from.shard, fmt.Sprintf("key %q, which lies outside of what was asked for", r.Key))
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
