package readahead

import (
	"bytes"
	"slices"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/command"
)

// Pages holds the key ranges that one attempt of a round has read in a one-shard namespace (X30). The zero value
// is empty.
//
// A script that walks a queue derives thousands of keys, which lie close together and mostly do not exist.
// Reading each alone would take thousands of round trips. A page is the result of one scan, and answers for every
// key in its range, whether the key exists or not. The caller proceeds like this:
//
//  1. If Covers is false for a key, it sends the scans that Requests returns, and passes each response to Add.
//  2. Use returns the record of the key.
//  3. For a wide job, Comparisons returns the checks that let the commit verify all those answers at once.
//
// Without pages, a drain of 1,000 BullMQ jobs in such a namespace takes three times the CPU (medians of five pairs).
//
// Invariants:
//
//   - Pages do not overlap and are never replaced, so a key gets the same answer throughout the attempt.
//   - Every key that a page has answered for lies between the page's firstUsed and lastUsed.
type Pages struct {
	// sorted holds the pages in the order of their keys.
	sorted []page
	// records counts the records of all pages.
	records int
}

// page holds all records that were live in one key range at one moment.
type page struct {
	// start and end delimit the page's half-open key range [start, end).
	start, end []byte
	// records are sorted by key.
	records []*kvpb.Record
	// firstUsed and lastUsed are the lowest and the highest key that has been looked up in the page, or nil.
	firstUsed, lastUsed []byte
}

// Len returns the number of pages.
func (p *Pages) Len() int { return len(p.sorted) }

// Covers reports whether a key lies in the range of a page.
func (p *Pages) Covers(key []byte) bool {
	_, covered := p.find(key)
	return covered
}

// find returns the index of the page that covers a key. If there is none, it returns the index at which such a
// page would be inserted.
func (p *Pages) find(key []byte) (at int, covered bool) {
	at, covered = slices.BinarySearchFunc(p.sorted, key, func(g page, key []byte) int { return bytes.Compare(g.start, key) })
	if !covered && at > 0 && bytes.Compare(key, p.sorted[at-1].end) < 0 {
		return at - 1, true
	}
	return at, covered
}

// MaxLimit returns how many records each of the next two scans may return, one scan on each side of a key. The limit
// ensures that a commit can still compare all scanned ranges. Zero means that no further scan is possible.
func (p *Pages) MaxLimit() int { return min(maxPageRecords, (command.MaxRangeRecords-p.records)/2) }

// LimitAfter is like MaxLimit, but also allows only RecordsPerKey records for each key that has been used. It
// returns zero if the pages would be too small to be worth a scan.
func (p *Pages) LimitAfter(usedKeys int) int {
	limit := min(p.MaxLimit(), (RecordsPerKey*usedKeys-p.records)/2)
	if limit < RecordsPerKey {
		return 0
	}
	return limit
}

// Requests returns the scans that read up to the given number of records on each side of a key that no page covers.
// The first scan starts at the key. The scans end at the neighbouring pages, or at the ends of the namespace. The
// argument prefix is the hash tag, in braces, with which all keys of the namespace begin.
func (p *Pages) Requests(prefix, key []byte, limit int) []*kvpb.ScanPageRequest {
	start, end := prefix, append(bytes.Clone(prefix[:len(prefix)-1]), '}'+1)
	at, _ := p.find(key)
	if at > 0 {
		start = p.sorted[at-1].end
	}
	if at < len(p.sorted) {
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

// PageBytes returns the memory that a response takes once it is added as a page.
func PageBytes(response *kvpb.ScanPageResponse) int {
	return pageOverhead + len(response.Records)*pageRecordOverhead + response.SizeVT()
}

// Add stores the response to a scan that Pages.Requests has returned, as a new page. If the scan has stopped at its
// limit, the page covers only the range that was read.
func (p *Pages) Add(request *kvpb.ScanPageRequest, response *kvpb.ScanPageResponse) {
	g := page{start: request.Start, end: request.End, records: response.Records}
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

// Use returns the record of a key, which may say that the key is absent. It marks the key as used, so that
// Pages.Comparisons covers the key. The result is nil if no page covers the key. The record must not be modified.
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

// notInPage is the record of every key that a page shows to be absent. The variable Absent is a different pointer,
// and marks a key that is only assumed to be absent.
var notInPage = &kvpb.GetResponse{}

// search returns the index of the first record whose key is not below the given key, and whether the two keys are
// equal.
func (g *page) search(key []byte) (at int, found bool) {
	return slices.BinarySearchFunc(g.records, key, func(r *kvpb.Record, key []byte) int { return bytes.Compare(r.Key, key) })
}

// Comparisons returns range comparisons that hold only if no key that was looked up with Use has changed. They leave
// out the unused ends of each page, where other clients may be writing.
func (p *Pages) Comparisons() (ranges []*kvpb.RangeCompare) {
	for i := range p.sorted {
		g := &p.sorted[i]
		if g.firstUsed == nil {
			continue
		}
		c := &kvpb.RangeCompare{First: g.firstUsed, Last: g.lastUsed}
		for at, _ := g.search(c.First); at < len(g.records) && bytes.Compare(g.records[at].Key, c.Last) <= 0; at++ {
			c.Records++
			c.VersionSum += g.records[at].Version
		}
		ranges = append(ranges, c)
	}
	return ranges
}
