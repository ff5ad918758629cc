package etcd

import (
	"bytes"
	"unique"

	core "github.com/miruvor/miruvor/shard/etcd"
)

// Each page of a list has the exact count of the keys that are left, and only a scan can count them. The pages share
// their revision and their end. So a router remembers where the next page will start, and how many keys follow. It then
// counts only the pages that other routers have served meanwhile.
//
// A count is remembered only after its reader has been verified, because a read that uses it may scan nothing, and then
// verifies nothing.

// countKey names the pages of one list.
type countKey struct {
	space   unique.Handle[spaceID]
	history history
	bound   core.Position
	end     string
}

// count is the number of keys from an entry up to the end of a list.
type count struct {
	start []byte
	keys  int
}

func (c *cursor) countKey() countKey {
	return countKey{c.reader.space.handle, c.reader.head.history, c.bound, string(c.end)}
}

// total returns the number of keys from "start" on, of which the cursor has passed some.
func (c *cursor) total(start []byte, passed int) (int, error) {
	if c.done() {
		return passed, nil
	}
	known, ok := count{}, false
	if c.prefetched == nil {
		known, ok = c.reader.space.counts.get(c.countKey())
	}
	switch {
	case !ok:
		rest, err := c.countBetween(c.start, c.end)
		return passed + rest, err
	case bytes.Compare(known.start, start) <= 0:
		skipped, err := c.countBetween(known.start, start)
		return known.keys - skipped, err
	}
	earlier, err := c.countBetween(start, known.start)
	return earlier + known.keys, err
}

func (c *cursor) countBetween(start, end []byte) (keys int, err error) {
	counter := *c
	counter.start, counter.end, counter.onlyCounts, counter.pageKeys, counter.page = start, end, true, maxPageKeys, nil
	for !counter.done() {
		page, err := counter.next()
		if err != nil {
			return 0, err
		}
		keys += len(page)
	}
	return keys + counter.counted, nil
}

// rememberCount notes the number of keys from an entry on, for [reader.shareCounts].
func (c *cursor) rememberCount(start []byte, keys int) {
	if r := c.reader; keys >= minRememberedCount {
		r.counted = append(r.counted, cached[countKey, count]{c.countKey(), count{start, keys}})
	}
}

func (r *reader) shareCounts() {
	for _, c := range r.counted {
		r.space.counts.put(r.space.id.name, c.key, c.value, cachedBytes+len(c.value.start)+len(c.key.end))
	}
}
