package etcd

import (
	"bytes"
	"slices"

	"go.etcd.io/etcd/api/v3/mvccpb"

	"github.com/miruvor/miruvor/proto/kvpb"
	core "github.com/miruvor/miruvor/shard/etcd"
)

// keyState is a key as a read sees it. A version of zero means that it does not exist.
type keyState struct {
	wanted
	create, version, lease int64
}

func (k *keyState) set(e *core.Entry) {
	k.at, k.size, k.create, k.version, k.lease = e.At, e.Size, e.Create, e.Version, e.Lease
}

func (k *keyState) entry() core.Entry {
	return core.Entry{At: k.at, Size: k.size, Create: k.create, Version: k.version, Lease: k.lease}
}

func (k *keyState) keyValue() mvccpb.KeyValue {
	e := k.entry()
	return keyValue(k.key, &e)
}

// cursor walks the keys that existed at a bound, in order.
type cursor struct {
	reader *reader
	bound  core.Position
	// start and end bound the entries that are left.
	start, end []byte
	// onlyCounts spares most of the rewinding, and lets the store count keys in place of returning them. Those are added
	// to counted. Of the other keys, only the names are right.
	onlyCounts bool
	counted    int
	pageKeys   int

	// prefetched is the only record, if it needs no scan.
	prefetched *kvpb.GetResponse
	// page is reused for each page, and hops are its keys that are being rewound.
	page []keyState
	hops []hop
}

// hop says that a key of the page needs the change at a position.
type hop struct {
	index int
	to    core.Position
}

// open returns a cursor whose first page has about the expected number of keys.
func (r *reader) open(s core.Span, bound core.Position, expected int) (cursor, error) {
	if !r.head.Holds(bound) {
		return cursor{}, errTrimmed
	}
	r.need(bound)
	c := cursor{reader: r, bound: bound, pageKeys: min(max(expected, minPageKeys), maxPageKeys), prefetched: r.prefetchedEntry(s)}
	if c.prefetched != nil {
		c.start = s.Key
	} else {
		c.start, c.end = r.space.keys.Entries(s)
	}
	return c, nil
}

func (c *cursor) done() bool { return c.prefetched == nil && bytes.Compare(c.start, c.end) >= 0 }

// next returns some further keys, possibly none. The slice is valid until the next call.
func (c *cursor) next() ([]keyState, error) {
	c.page = c.page[:0]
	if err := c.readEntries(); err != nil {
		return nil, err
	}
	if len(c.hops) == 0 {
		return c.page, nil
	}
	for len(c.hops) > 0 {
		if err := c.rewind(); err != nil {
			return nil, err
		}
	}
	return slices.DeleteFunc(c.page, func(k keyState) bool { return k.version == 0 }), nil
}

func (c *cursor) readEntries() error {
	if record := c.prefetched; record != nil {
		if c.prefetched = nil; !record.Found {
			return nil
		}
		return c.add(c.start, record.Value)
	}
	r := c.reader
	got, err := r.space.scanPage(r.ctx, &kvpb.ScanPageRequest{
		Start: c.start, End: c.end, Limit: uint32(c.pageKeys), MaxBytes: maxPageBytes,
		Etcd: &kvpb.EtcdScan{Revision: c.bound.Revision, Sub: c.bound.Sub, OnlyCounts: c.onlyCounts},
	})
	if err != nil {
		return err
	}
	r.scanned = true
	c.counted += int(got.GetEtcd().GetCounted())
	c.page = slices.Grow(c.page, len(got.Records))
	for _, record := range got.Records {
		if err := c.add(r.space.keys.KeyOfEntry(record.Key), record.Value); err != nil {
			return err
		}
	}
	c.start, c.pageKeys = c.end, min(2*c.pageKeys, maxPageKeys)
	if got.More {
		c.start = afterPage(got)
	}
	return nil
}

// afterPage returns the key at which a scan goes on.
func afterPage(page *kvpb.ScanPageResponse) []byte {
	if page.Etcd != nil {
		return page.Etcd.Next
	}
	last := page.Last
	if len(last) == 0 {
		last = page.Records[len(page.Records)-1].Key
	}
	return append(slices.Clip(last), 0)
}

func (c *cursor) add(key, record []byte) error {
	e, err := core.DecodeEntry(record)
	if err != nil {
		return err
	}
	c.page = append(c.page, keyState{wanted: wanted{key: key}})
	if last := len(c.page) - 1; !c.resolve(last, &e) {
		c.page = c.page[:last]
	}
	return nil
}

// resolve sets a key of the page from one of its entries, or plans a hop. It returns false if the key did not exist.
func (c *cursor) resolve(index int, e *core.Entry) bool {
	k := &c.page[index]
	existed, known := e.Existed(c.bound)
	switch {
	case known && !existed:
		return false
	case e.At.Before(c.bound):
		k.set(e)
		return true
	case known && c.onlyCounts:
		k.version = 1
		return true
	}
	to, ok := e.Hop(c.bound)
	if ok {
		c.hops = append(c.hops, hop{index, to})
	}
	return ok
}

// rewind takes one hop for all keys that need one.
func (c *cursor) rewind() error {
	hops, changes := c.hops, make([]wanted, len(c.hops))
	for i, h := range hops {
		changes[i].at = h.to
	}
	c.hops = nil
	return c.reader.visitChanges(changes, func(i int, found *change) { c.resolve(hops[i].index, &found.Entry) })
}
