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
// A range that is counted again has usually had fewer changes than it has keys. So a router also remembers the latest
// count of each range, and corrects it by the changes between the two bounds, if those are few.
//
// A count is remembered only after its reader has been verified, because a read that uses it may scan nothing, and then
// verifies nothing.

// countKey names the pages of one list by their bound, or a range at any bound by its start.
type countKey struct {
	space      unique.Handle[spaceID]
	history    history
	bound      core.Position
	start, end string
}

// count is the number of keys from an entry up to the end of a list.
type count struct {
	start []byte
	keys  int
	bound core.Position
}

func (c *cursor) countKey() countKey {
	return countKey{space: c.reader.space.handle, history: c.reader.head.history, bound: c.bound, end: string(c.end)}
}

func (c *cursor) rangeKey(start []byte) countKey {
	return countKey{space: c.reader.space.handle, history: c.reader.head.history, start: string(start), end: string(c.end)}
}

// total returns the number of keys from "start" on, of which the cursor has passed some.
func (c *cursor) total(start []byte, passed int) (int, error) {
	if c.done() {
		return passed, nil
	}
	if c.prefetched != nil {
		return c.countBetween(c.start, c.end)
	}
	switch known, ok := c.reader.space.counts.get(c.countKey()); {
	case !ok:
		return c.countRange(start, passed)
	case bytes.Compare(known.start, start) <= 0:
		skipped, err := c.countBetween(known.start, start)
		return known.keys - skipped, err
	default:
		earlier, err := c.countBetween(start, known.start)
		return earlier + known.keys, err
	}
}

// countRange is like total, without a count at the same bound.
func (c *cursor) countRange(start []byte, passed int) (keys int, err error) {
	key := c.rangeKey(start)
	known, ok := c.reader.space.counts.get(key)
	if ok {
		keys, ok, err = c.correct(known)
	}
	if !ok && err == nil {
		keys, err = c.countBetween(c.start, c.end)
		keys += passed
	}
	c.remember(key, start, keys)
	return keys, err
}

// correct moves a count to the cursor's bound. It returns false if counting again is cheaper, or the changes may be gone.
func (c *cursor) correct(known count) (keys int, ok bool, err error) {
	r, from, to, sign := c.reader, known.bound, c.bound, 1
	if to.Before(from) {
		from, to, sign = to, from, -1
	}
	most := min(known.keys/keysPerChange, maxPageKeys)
	switch {
	case from == to:
		return known.keys, true, nil
	case to.Revision-from.Revision > int64(most) || from.Revision <= r.head.Floor:
		return 0, false, nil
	}
	page, err := r.space.scan(r.ctx, r.space.keys.Change(from), r.space.keys.Change(to), most, min(most*usualChangeBytes, maxPageBytes))
	if err != nil || page.More {
		return 0, false, err
	}
	r.scanned = true
	r.need(from)
	keys = known.keys
	for _, record := range page.Records {
		change, err := core.DecodeChange(record.Value)
		if err != nil {
			return 0, false, err
		}
		switch entry := r.space.keys.Entry(change.Key); {
		case bytes.Compare(entry, known.start) < 0 || bytes.Compare(entry, c.end) >= 0:
		case !change.Exists():
			keys -= sign
		case change.Version == 1:
			keys += sign
		}
	}
	return keys, true, nil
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
func (c *cursor) rememberCount(start []byte, keys int) { c.remember(c.countKey(), start, keys) }

func (c *cursor) remember(key countKey, start []byte, keys int) {
	if r := c.reader; keys >= minRememberedCount {
		r.counted = append(r.counted, cached[countKey, count]{key, count{start, keys, c.bound}})
	}
}

func (r *reader) shareCounts() {
	for _, c := range r.counted {
		r.space.counts.put(r.space.id.name, c.key, c.value, cachedBytes+len(c.value.start)+len(c.key.start)+len(c.key.end))
	}
}
