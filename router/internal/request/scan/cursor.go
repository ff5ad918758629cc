package scan

import (
	"errors"
	"fmt"
	"math"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/keyspace"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/request/dispatch"
	"github.com/miruvor/miruvor/router/routing/parts"
	"github.com/miruvor/miruvor/router/routing/routes"
)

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
	c.merge.from.fetch(c.merge.ctx, c.target, r, func(response *kvpb.Response) {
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
	// A follower omits a shard mostly because its state is too old, as all are after a while without writes. Such shards
	// go to their leaders in groups again, so that the scan still costs one request for each store.
	var behind, others []parts.Piece
	for _, p := range leftOut {
		if p.AtFollower() {
			behind = append(behind, p)
		} else {
			others = append(others, p)
		}
	}
	parts.Aim(behind, func(r *routes.Route) ident.StoreID { return r.Leader })
	c.merge.openCursors(behind, c.remaining, c.perShard)
	c.merge.reopen(c, others)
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
	return len(key) > 0 && keyspace.Between(s.start, s.end).Contains(key)
}

func fault(shard ident.ShardID, what string) error {
	d := kvpb.Detail(kvpb.Reason_REASON_FAULT, "shard %d answered a scan with %s", shard, what)
	d.Shard = uint64(shard)
	return kvpb.Error(d)
}
