package readahead

import (
	"bytes"
	"iter"
	"slices"

	"github.com/miruvor/miruvor/internal/keyspace"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/partition"
)

// Pages holds the results of the range scans that one attempt of a round has made (X30). The result of one scan is
// called a page. The zero value is empty.
//
// A script that walks a task queue may look up thousands of keys, which lie close together and mostly do not exist.
// Reading them individually would take thousands of round trips. A page gives the state of every key in its range,
// including the absent ones. The caller uses Pages like this:
//
//  1. If Covers is false for a key, the caller sends the scans that Requests returns, and passes each response to
//     Add.
//  2. Use returns the record of the key.
//  3. If the job has too many keys to check individually, Comparisons or Conditions returns range checks for its commit.
//
// A loop over 2,000 spread keys after a SCAN takes 26 round trips and 108 KB, and without pages 2,004 and 102 KB. At
// worst pages save little: a misled loop over every 200th of 200,000 keys takes 849 and 2.4 MB, against 1,002 and 56 KB.
//
// Invariants:
//
//   - Pages do not overlap and are never replaced, so a key has the same record throughout the attempt.
//   - Every key that Use has looked up in a page lies between the page's firstUsed and lastUsed.
type Pages struct {
	// sorted holds the pages in key order.
	sorted []page
	// records is the total number of records that all range scans have returned.
	records int
}

// page is the result of one range scan. It holds all records that existed in its key range at the time of the scan.
type page struct {
	// start and end delimit the page's half-open key range [start, end). An empty end means no limit.
	start, end []byte
	// hashes is partition.Whole if the scan has asked all shards. The records are then not of one moment.
	hashes partition.Range
	// records are sorted by key.
	records []*kvpb.Record
	// firstUsed and lastUsed are the lowest and the highest key that Pages.Use has looked up in this scan result.
	// They are nil before the first lookup.
	firstUsed, lastUsed []byte
}

// TagPrefix returns a key up to the end of its {tag}, or nil if it has no tag. All keys with that prefix have one
// partition hash. The prefix of a one-shard namespace is such a tag.
func TagPrefix(key []byte) []byte {
	tag := partition.Tag(key)
	if len(tag) == len(key) {
		return nil
	}
	end := bytes.IndexByte(key, '{') + len(tag) + 2
	return key[:end:end]
}

// Len returns the number of pages.
func (p *Pages) Len() int { return len(p.sorted) }

// Covers reports whether a key lies in a range that has already been scanned.
func (p *Pages) Covers(key []byte) bool {
	_, covered := p.find(key)
	return covered
}

// find returns the index of the page whose range includes the key. If there is none, it returns the index at which such
// a page would be inserted.
func (p *Pages) find(key []byte) (at int, covered bool) {
	at, covered = slices.BinarySearchFunc(p.sorted, key, func(g page, key []byte) int { return bytes.Compare(g.start, key) })
	if !covered && at > 0 && keyspace.Below(key, p.sorted[at-1].end) {
		return at - 1, true
	}
	return at, covered
}

// MaxLimit returns the most records that the next scan may read, or zero if no further scan is possible. All scans
// together may read command.MaxRangeRecords, which is the most that a commit can check for changes. A scan gets at
// most half of the remainder, because two scans are sent at a time, one in each direction.
func (p *Pages) MaxLimit() int { return min(maxPageRecords, (command.MaxRangeRecords-p.records)/2) }

// Requests returns one or two scan requests for the neighbours of a key. The first scan reads forwards from the key,
// and the second reads backwards. A scan stays within the given range, and stops before any range that was already
// scanned.
//
// The key must lie outside all earlier scans. It must lie within the range.
func (p *Pages) Requests(within keyspace.Range, key []byte, limit int) []*kvpb.ScanPageRequest {
	start, end := within.Start, within.End
	at, _ := p.find(key)
	if at > 0 && bytes.Compare(p.sorted[at-1].end, start) > 0 {
		start = p.sorted[at-1].end
	}
	if at < len(p.sorted) && keyspace.Below(p.sorted[at].start, end) {
		end = p.sorted[at].start
	}
	requests := append(make([]*kvpb.ScanPageRequest, 0, 2), &kvpb.ScanPageRequest{Start: key, End: end})
	if !bytes.Equal(start, key) {
		requests = append(requests, &kvpb.ScanPageRequest{Start: start, End: key, Reverse: true})
	}
	for _, r := range requests {
		r.Limit, r.MaxBytes = uint32(limit), maxPageBytes
		r.WithTypes, r.WithHeads = true, true
	}
	return requests
}

// RequestsFor returns scans that cover many keys at once. The keys must be distinct, have a {tag}, and lie outside all
// earlier scans. RequestsFor sorts them. A scan ends early if its keys lie among many others.
//
// A sum of 10,000 keys in one shard takes 21 round trips, 598 requests and 346 KB. Without these scans it takes 29,
// 10,001 and 506 KB.
func (p *Pages) RequestsFor(keys [][]byte) (scans []*kvpb.ScanPageRequest) {
	slices.SortFunc(keys, bytes.Compare)
	allowance := (command.MaxRangeRecords - p.records) / 2
	for len(keys) > 0 {
		prefix := TagPrefix(keys[0])
		scan := p.Requests(keyspace.Range{Start: prefix, End: kvpb.PrefixEnd(prefix)}, keys[0], 0)[0]
		n, _ := slices.BinarySearchFunc(keys[:min(len(keys), listedKeysPerPage)], scan.End, bytes.Compare)
		if n < len(keys) && bytes.Compare(keys[n], scan.End) < 0 {
			scan.End = keys[n]
		} else {
			scan.End = append(slices.Clip(keys[n-1]), 0)
		}
		keys = keys[n:]
		if limit := n * maxPageRecords / listedKeysPerPage; n >= minListedKeysPerPage && limit <= allowance {
			scan.Limit = uint32(limit)
			allowance -= limit
			scans = append(scans, scan)
		}
	}
	return scans
}

// PageBytes returns the memory that a scan's response takes once Pages.Add has stored it.
func PageBytes(response *kvpb.ScanPageResponse) int {
	return pageOverhead + len(response.Records)*pageRecordOverhead + response.SizeVT()
}

// Add stores the result of a range scan. The request must come from Pages.Requests. If the scan has stopped at its
// limit, the page covers only the range that was read.
func (p *Pages) Add(request *kvpb.ScanPageRequest, response *kvpb.ScanPageResponse) {
	g := page{start: request.Start, end: request.End, hashes: partition.OfKeys(request.Start, request.End), records: response.Records}
	if request.Reverse {
		slices.Reverse(g.records)
	}
	switch {
	case response.More && request.Reverse:
		g.start = response.Last
	case response.More:
		g.end = append(slices.Clip(response.Last), 0)
	}
	at, _ := p.find(request.Start)
	p.sorted = slices.Insert(p.sorted, at, g)
	p.records += len(g.records)
}

// Use looks a key up in the scan results, and returns nil if no scan covers the key. Otherwise it returns the key's
// record, which is empty if the key does not exist. The caller must not modify the record.
//
// Use also remembers the key, so that Pages.Comparisons can make the commit check it for changes.
func (p *Pages) Use(key []byte) *kvpb.GetResponse {
	at, covered := p.find(key)
	if !covered {
		return nil
	}
	g := &p.sorted[at]
	if g.firstUsed == nil || bytes.Compare(key, g.firstUsed) < 0 {
		g.firstUsed = key
	}
	if bytes.Compare(key, g.lastUsed) > 0 {
		g.lastUsed = key
	}
	i, found := g.search(key)
	if !found {
		return notInPage
	}
	r := g.records[i]
	return &kvpb.GetResponse{Found: true, Version: r.Version, ExpiryMs: r.ExpiryMs, Type: r.Type, Value: r.Value}
}

// notInPage is the record for a key that a range scan has shown not to exist. It is a different pointer from Absent,
// which stands for a key that the Cache only assumes not to exist.
var notInPage = &kvpb.GetResponse{}

// search returns the index of the first record whose key is not below the given key, and whether the two keys are
// equal.
func (g *page) search(key []byte) (at int, found bool) {
	return slices.BinarySearchFunc(g.records, key, func(r *kvpb.Record, key []byte) int { return bytes.Compare(r.Key, key) })
}

// used yields the pages in which Pages.Use has looked up a key, each with its records from the lowest to the highest
// such key.
func (p *Pages) used() iter.Seq2[*page, []*kvpb.Record] {
	return func(yield func(*page, []*kvpb.Record) bool) {
		for i := range p.sorted {
			g := &p.sorted[i]
			if g.firstUsed == nil {
				continue
			}
			first, _ := g.search(g.firstUsed)
			end, found := g.search(g.lastUsed)
			if found {
				end++
			}
			if !yield(g, g.records[first:end]) {
				return
			}
		}
	}
}

// UsedBounds yields the lowest and the highest used key of each page.
func (p *Pages) UsedBounds() iter.Seq[[]byte] {
	return func(yield func([]byte) bool) {
		for g := range p.used() {
			if !yield(g.firstUsed) || !yield(g.lastUsed) {
				return
			}
		}
	}
}

// Compared yields the records that Comparisons and Conditions cover.
func (p *Pages) Compared() iter.Seq[*kvpb.Record] {
	return func(yield func(*kvpb.Record) bool) {
		for _, records := range p.used() {
			for _, r := range records {
				if !yield(r) {
					return
				}
			}
		}
	}
}

// UsedOnly reports whether all used pages were scanned within one partition hash.
func (p *Pages) UsedOnly(hash partition.Hash) bool {
	for g := range p.used() {
		if g.hashes != (partition.Range{First: hash, Last: hash}) {
			return false
		}
	}
	return true
}

// Comparisons returns conditions for the commit, which make it fail if a used key has changed. A key counts as used
// once Pages.Use has looked it up. Each scan result gets one condition, which covers the range from its lowest to its
// highest used key. Writes outside these ranges cause no conflict. UsedOnly must hold for the commit's hash.
func (p *Pages) Comparisons() (ranges []*kvpb.RangeCompare) {
	for g, records := range p.used() {
		c := &kvpb.RangeCompare{First: g.firstUsed, Last: g.lastUsed, Records: uint32(len(records))}
		for _, r := range records {
			c.VersionSum += r.Version
		}
		ranges = append(ranges, c)
	}
	return ranges
}

// Conditions is like Comparisons, but for any hashes. It names each record, which costs more (X36).
func (p *Pages) Conditions() (ranges []*kvpb.Compare) {
	for g, records := range p.used() {
		c := &kvpb.RangeCondition{Start: g.firstUsed, End: append(slices.Clip(g.lastUsed), 0), Records: make([]*kvpb.KeyVersion, len(records))}
		for i, r := range records {
			c.Records[i] = &kvpb.KeyVersion{Key: r.Key, Version: r.Version}
		}
		ranges = append(ranges, &kvpb.Compare{Range: c})
	}
	return ranges
}
