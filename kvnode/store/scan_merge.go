package store

import (
	"bytes"
	"container/heap"
	"errors"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/engine"
	"github.com/miruvor/miruvor/shard/keys"
)

// serveMergedPage reads and answers a page of a scan over several shards. It runs on a reader.
func (r *Request) serveMergedPage() {
	if ask := r.Call.GetCounters(); ask != nil {
		r.serveMergedCounters(ask)
		return
	}
	if page := r.readMergedPage(r.Call.GetScanPage()); page != nil {
		r.respond(&kvpb.Response{Answer: &kvpb.Response_ScanPage{ScanPage: page}})
	}
}

// readMergedPage returns nil if it has queued the request for memory.
func (r *Request) readMergedPage(ask *kvpb.ScanPageRequest) *kvpb.ScanPageResponse {
	page := r.merged.read(r.newPageBuilder(ask), r.store.config.CacheFull)
	if page == nil {
		r.awaitReservation()
		return nil
	}
	page.Merged = true
	for i := range r.merged.shards {
		if one := &r.merged.shards[i]; one.view == nil {
			page.LeftOut = append(page.LeftOut, uint64(one.shard))
		} else {
			one.stamp.addTo(page, one.shard, ask)
		}
	}
	r.merged.releaseViews()
	if ask.FirstOfAll {
		r.store.load.firstPages.Add(uint64(len(r.merged.shards) - len(page.LeftOut)))
	}
	r.store.metrics.mergedPage(len(r.merged.shards), len(page.LeftOut))
	return page
}

// read builds one scan page by merging the records of several shards. It returns nil if there is no memory for even
// one record.
//
// The page omits a shard in these cases, and the router then asks that shard separately:
//
//   - Reading the shard fails, takes too long, or needs the chunks of a string.
//   - The engine's cache is too full for another iterator. Each open iterator holds a block, which can be large.
//   - A transaction has locked keys in the range, or a key's expiry is not committed yet.
//
// The worker has already looked at each shard's locks and replicated time. This method checks them again, because it
// may open the iterator much later, and so see newer data.
func (m *mergedPage) read(b pageBuilder, cacheFull func() bool) *kvpb.ScanPageResponse {
	ask := b.ask
	h := &shardHeap{reverse: ask.Reverse, cursors: make([]partCursor, 0, len(m.shards))}
	h.report = func([]byte) error {
		if b.isLate() {
			return errPageLate
		}
		return nil
	}
	defer h.close()
	lower, upper := keys.DataBounds(ask.Start, ask.End)
	for i := range m.shards {
		one := &m.shards[i]
		if one.view != nil && ((i > 0 && cacheFull()) || one.isLocked(ask) || h.open(one, lower, upper) != nil) {
			one.leaveOut()
		}
	}
	heap.Init(h)
	var owners []*pageShard // the shard of each record
	for len(h.cursors) > 0 && !b.full() {
		c := h.cursors[0]
		if !b.reserveRow(c.key, c.it.Value()) {
			break
		}
		b.stamp = c.one.stamp
		c.one.rows++
		err := b.add(c.key, c.it.Value(), c.one.at)
		if b.request.reaps != nil {
			b.request.reaps, err = nil, errUndecided
		}
		if len(owners) < len(b.page.Records) {
			owners = append(owners, c.one)
		}
		if err != nil {
			h.closeFirst()
		} else {
			err = h.advance()
		}
		if err != nil {
			c.one.leaveOut()
		}
		if errors.Is(err, errPageLate) {
			break // The records of the other shards stay.
		}
	}
	if len(h.cursors) > 0 && b.rows == 0 {
		return nil
	}
	b.page.More = len(h.cursors) > 0
	b.page.Records = withoutLeftOut(b.page.Records, owners)
	return b.page
}

func withoutLeftOut(records []*kvpb.Record, owners []*pageShard) []*kvpb.Record {
	kept := records[:0]
	for i, record := range records {
		if owners[i].view != nil {
			kept = append(kept, record)
		}
	}
	return kept
}

// shardHeap is a heap of the shards that have records left. It is ordered by each shard's next key.
type shardHeap struct {
	reverse bool
	cursors []partCursor
	report  func(at []byte) error
}

type partCursor struct {
	key []byte // the iterator's current key
	it  engine.Iterator
	one *pageShard
}

// open adds a cursor for a shard, unless the shard has no key within the bounds. The caller must restore the heap
// order afterwards.
func (h *shardHeap) open(one *pageShard, lower, upper []byte) error {
	it, err := one.view.Iterate(lower, upper)
	if err != nil {
		return err
	}
	it.OnProgress(h.report)
	if one.replica != nil {
		one.at.leader = max(one.at.leader, one.replica.time.Load())
	}
	if !seekStart(it, h.reverse) {
		defer it.Close()
		return it.Err()
	}
	h.cursors = append(h.cursors, partCursor{it.Key(), it, one})
	return nil
}

// advance moves the first cursor to its next key. A cursor that has no next key is removed.
func (h *shardHeap) advance() error {
	c := &h.cursors[0]
	if !stepOn(c.it, h.reverse) {
		defer h.closeFirst()
		return c.it.Err()
	}
	c.key = c.it.Key()
	heap.Fix(h, 0)
	return nil
}

func (h *shardHeap) closeFirst() {
	it := h.cursors[0].it
	heap.Pop(h)
	it.Close()
}

func (h *shardHeap) close() {
	for _, c := range h.cursors {
		c.it.Close()
	}
}

// Len, Less, Swap, Push and Pop are for container/heap.
func (h *shardHeap) Len() int { return len(h.cursors) }

func (h *shardHeap) Less(i, j int) bool {
	return (bytes.Compare(h.cursors[i].key, h.cursors[j].key) < 0) != h.reverse
}

func (h *shardHeap) Swap(i, j int) { h.cursors[i], h.cursors[j] = h.cursors[j], h.cursors[i] }

func (h *shardHeap) Push(any) { panic("only open adds cursors") }

func (h *shardHeap) Pop() any {
	h.cursors = h.cursors[:len(h.cursors)-1]
	return nil
}
