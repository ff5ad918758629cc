package optimistic

import (
	"bytes"
	"slices"

	"github.com/miruvor/miruvor/internal/keyspace"
	"github.com/miruvor/miruvor/internal/redislimit"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/partition"
)

// Listing collects the stored records that one scan of a job passes, as for KEYS. The commit then holds only if the
// scanned ranges have exactly those records (X61). So the scan itself need not be of one moment.
type Listing struct {
	tx    *Tx
	keys  []listedKey
	bytes int
}

type listedKey struct {
	key               []byte
	version, expiryMs uint64
}

// listedOverhead is the memory of a listed key in the Tx and in the commit, without its bytes.
const listedOverhead = 160

// BeginListing returns an empty Listing. The job must have a queue.
func (tx *Tx) BeginListing() *Listing { return &Listing{tx: tx} }

// Add notes a record. The records must come in ascending or in descending order.
func (l *Listing) Add(r *kvpb.Record) error {
	if len(l.keys) == MaxWideKeys {
		return l.tx.tooManyListed()
	}
	l.keys = append(l.keys, listedKey{bytes.Clone(r.Key), r.Version, r.ExpiryMs})
	l.bytes += listedOverhead + len(r.Key)
	return l.tx.reserve(l.bytes)
}

// End makes the commit compare the ranges, of which the Listing must have all records. It returns a conflict if an earlier
// scan of the attempt has seen others there.
func (l *Listing) End(ranges []keyspace.Range) error {
	tx, all := l.tx, l.tx.listed
	if len(l.keys) > 1 && bytes.Compare(l.keys[0].key, l.keys[1].key) > 0 {
		slices.Reverse(l.keys)
	}
	for _, r := range ranges {
		var agrees bool
		if all, agrees = all.with(listedRange{r, listedRange{keys: l.keys}.within(r)}); !agrees {
			return &conflict{hash: partition.Of(r.Start)}
		}
	}
	if all.keys > MaxWideKeys {
		return tx.tooManyListed()
	}
	tx.mu.Lock()
	defer tx.mu.Unlock()
	tx.listed = all
	return nil
}

func (tx *Tx) tooManyListed() error {
	return tooLarge{tx.exceeds(redislimit.Commit,
		"lists more than %d keys; nothing was written: begin the pattern with a longer prefix, or list outside MULTI and scripts", MaxWideKeys)}
}

// listedRanges is what an attempt has listed. Its methods leave the receiver valid, so a copy can undo a job.
type listedRanges struct {
	// sorted has ranges that do not touch.
	sorted      []listedRange
	keys, bytes int
}

type listedRange struct {
	keyspace.Range
	keys []listedKey // ascending
}

// with joins a range with those that it touches. It fails if they disagree on a key.
func (s listedRanges) with(next listedRange) (_ listedRanges, agrees bool) {
	others := make([]listedRange, 0, len(s.sorted)+1)
	s.count(next.keys, 1)
	for _, old := range s.sorted {
		if !old.reaches(next.Start) || !next.reaches(old.Start) {
			others = append(others, old)
			continue
		}
		shared := old.within(next.Range)
		if !slices.EqualFunc(shared, next.within(old.Range), func(a, b listedKey) bool { return a.version == b.version && bytes.Equal(a.key, b.key) }) {
			return s, false
		}
		s.count(shared, -1)
		next = old.joined(next)
	}
	at, _ := slices.BinarySearchFunc(others, next.Start, func(r listedRange, start []byte) int { return bytes.Compare(r.Start, start) })
	s.sorted = slices.Insert(others, at, next)
	return s, true
}

func (s *listedRanges) count(keys []listedKey, sign int) {
	for _, k := range keys {
		s.keys += sign
		s.bytes += sign * (listedOverhead + len(k.key))
	}
}

// reaches reports whether a range that begins at "start" leaves no gap behind r.
func (r listedRange) reaches(start []byte) bool {
	return len(r.End) == 0 || bytes.Compare(start, r.End) <= 0
}

// joined returns the union of two ranges that touch and agree. It appends in place, or a loop of SCAN would take
// quadratic time.
func (r listedRange) joined(other listedRange) listedRange {
	if bytes.Compare(other.Start, r.Start) < 0 {
		r, other = other, r
	}
	if r.EndsBefore(other.Range) {
		r.keys = append(r.keys, other.within(keyspace.Range{Start: r.End})...)
		r.End = other.End
	}
	return r
}

// within returns the keys that lie in a range. Appending to the result copies it.
func (r listedRange) within(bounds keyspace.Range) []listedKey {
	position := func(key []byte) int {
		at, _ := slices.BinarySearchFunc(r.keys, key, func(k listedKey, key []byte) int { return bytes.Compare(k.key, key) })
		return at
	}
	first, end := position(bounds.Start), len(r.keys)
	if len(bounds.End) > 0 {
		end = max(first, position(bounds.End))
	}
	return r.keys[first:end:end]
}

func (s listedRanges) isEmpty() bool { return len(s.sorted) == 0 }

// hasOnlyHash reports whether no range can have a key with another hash.
func (s listedRanges) hasOnlyHash(hash partition.Hash) bool {
	return !slices.ContainsFunc(s.sorted, func(r listedRange) bool {
		return partition.OfKeys(r.Start, r.End) != partition.Range{First: hash, Last: hash}
	})
}

// addTo makes a commit compare the ranges.
func (s listedRanges) addTo(c *commit) {
	for _, r := range s.sorted {
		condition := &kvpb.RangeCondition{Start: r.Start, End: r.End, Records: make([]*kvpb.KeyVersion, len(r.keys))}
		for i, k := range r.keys {
			condition.Records[i] = &kvpb.KeyVersion{Key: k.key, Version: k.version}
		}
		c.txn.Compare = append(c.txn.Compare, &kvpb.Compare{Range: condition})
		c.small, c.txn.ElseOps = false, nil
	}
	c.oneHash = c.oneHash && s.hasOnlyHash(c.hash)
}
