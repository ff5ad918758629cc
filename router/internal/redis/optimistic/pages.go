package optimistic

import (
	"bytes"
	"slices"

	"github.com/miruvor/miruvor/internal/keyspace"
	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/partition"
)

// pages are the ranges of keys that an attempt has read in a namespace of one shard (X30).
//
// A script that walks a queue derives thousands of keys, which lie close together and mostly do not exist.
// So once a job has used many keys, a miss reads a page of records in both directions. A page answers for
// every key in its range, present or absent.
//
// Invariants:
//
//   - Pages do not overlap, and stay until the attempt ends. So a key always gets the same answer.
//   - Each key that a page has answered for lies between its firstUsed and lastUsed.
type pages struct {
	// prefix is that of the namespace, and so of all its keys; nil until a job has asked for pages.
	prefix []byte
	hash   partition.Hash
	// usable says that the shard has the feature level, and that no page has failed.
	usable bool
	used   bool // one has answered for a key

	sorted  []page
	records int
	bytes   int // of the budget
	// The reads that came from pages, and so need no comparison of their own in a wide job.
	taken, takenKeyBytes int
}

// page has the records that were live from start to before end, at one moment.
type page struct {
	start, end          []byte
	records             []*kvpb.Record
	firstUsed, lastUsed []byte
}

// open reports whether a key may be read by pages. The first call asks for the level of its shard, and for
// its time, which the records of a page do not show.
func (p *pages) open(tx *Tx, key []byte) bool {
	if p.prefix != nil {
		return p.usable && bytes.HasPrefix(key, p.prefix)
	}
	end := bytes.IndexByte(key, '}')
	if !keyspace.InOneShard(key) || end < 0 || tx.confined {
		return false
	}
	p.prefix, p.hash = key[:end+1:end+1], partition.Of(key)
	get := &kvpb.GetRequest{Key: key, WithHead: true, OmitValue: true}
	var response *kvpb.Response
	tx.Blocked(func() { response = tx.runner.call(&kvpb.Request{Call: &kvpb.Request_Get{Get: get}}, tx.options()) })
	tx.job.chargeRead(response)
	p.usable = level.Of(response.GetGet().GetLevel()) >= level.WideTxns
	if p.usable && tx.clock.shardMs(p.hash) == 0 {
		tx.clock.set(p.hash, response.GetGet().NowMs)
	}
	return p.usable
}

// serve reports whether the current job has used so many keys that pages are worth reading for this one.
func (p *pages) serve(tx *Tx, key []byte) bool {
	many := tx.wide || len(tx.undo) >= min(pagesAfterKeys, tx.runner.config.WideAfterKeys/2)
	return many && !tx.trial.active && p.open(tx, key)
}

// replacePrefetch reports whether the keys of a command are left to pages. Many keys are better read in one
// step, unless they could not be compared one by one.
func (p *pages) replacePrefetch(tx *Tx, keys [][]byte) bool {
	return len(keys) > 0 && p.serve(tx, keys[0]) && (tx.wide || len(keys) < recordsPerKey && p.nextLimit(tx) > 0)
}

// load adds a key to the reads of the attempt, if they lack it and a page answers for it. It reports whether
// the key is absent and needs no entry.
func (p *pages) load(tx *Tx, key []byte) (noEntry bool, err error) {
	if !p.serve(tx, key) || tx.reads[string(key)].GetResponse != nil {
		return false, nil
	}
	at, covered := p.find(key)
	if !covered {
		if err := p.fetch(tx, key, at); err != nil && tx.wide {
			return false, err
		}
		at, covered = p.find(key)
	}
	if !covered { // it is read by itself
		return false, nil
	}
	p.used = true
	record := p.sorted[at].use(key)
	if tx.wide && !record.Found {
		return true, nil
	}
	p.taken++
	p.takenKeyBytes += len(key)
	p.bytes -= len(record.Value) // it counts among the reads from now on
	if tx.job.Payer != nil {
		tx.job.chargeWork(readWork)
	}
	return false, tx.remember(key, read{GetResponse: record, paged: true})
}

// find returns the position of the page that has a key in its range, or where it would be.
func (p *pages) find(key []byte) (at int, covered bool) {
	at, covered = slices.BinarySearchFunc(p.sorted, key, func(g page, key []byte) int { return bytes.Compare(g.start, key) })
	if !covered && at > 0 && bytes.Compare(key, p.sorted[at-1].end) < 0 {
		return at - 1, true
	}
	return at, covered
}

// nextLimit returns how many records the next two pages may each have.
func (p *pages) nextLimit(tx *Tx) int {
	limit := min(maxPageRecords, (command.MaxRangeRecords-p.records)/2)
	if tx.wide {
		return limit
	}
	limit = min(limit, (recordsPerKey*len(tx.entries)-p.records)/2)
	if limit < recordsPerKey || int64(p.bytes) > tx.runner.config.Budget.Max/pagesShare {
		return 0
	}
	return limit
}

// fetch reads the pages before a key and from it on, up to the neighbours of its position.
func (p *pages) fetch(tx *Tx, key []byte, at int) error {
	limit := p.nextLimit(tx)
	if limit == 0 {
		return tooLarge{tx.exceeds("uses keys that lie among more than %d others; nothing was written: use fewer at once", command.MaxRangeRecords)}
	}
	start, end := p.prefix, append(bytes.Clone(p.prefix[:len(p.prefix)-1]), '}'+1)
	if at > 0 {
		start = p.sorted[at-1].end
	}
	if at < len(p.sorted) {
		end = p.sorted[at].start
	}
	asks := []*kvpb.ScanPageRequest{{Start: key, End: end}}
	if !bytes.Equal(start, key) {
		asks = append(asks, &kvpb.ScanPageRequest{Start: start, End: key, Reverse: true})
	}
	responses := make([]chan *kvpb.Response, len(asks))
	for i, ask := range asks {
		ask.Limit, ask.MaxBytes = uint32(limit), maxPageBytes
		ask.WithTypes, ask.WithHeads = true, true
		responses[i] = make(chan *kvpb.Response, 1)
		tx.runner.config.Start(&kvpb.Request{Call: &kvpb.Request_ScanPage{ScanPage: ask}}, tx.options(), func(r *kvpb.Response) { responses[i] <- r })
	}
	for i, ask := range asks {
		var response *kvpb.Response
		tx.Blocked(func() { response = <-responses[i] })
		if err := p.keep(tx, at, ask, response); err != nil {
			p.usable = false
			return err
		}
	}
	return nil
}

// keep inserts a page at a position.
func (p *pages) keep(tx *Tx, at int, ask *kvpb.ScanPageRequest, response *kvpb.Response) error {
	tx.job.chargeRead(response)
	if d := response.GetError(); d != nil {
		tx.readFailed = tx.wide
		return withoutEffect(kvpb.Error(d))
	}
	got := response.GetScanPage()
	size := pageOverhead + len(got.Records)*pagedOverhead + got.SizeVT()
	if err := tx.reserve(size); err != nil {
		return err
	}
	g := page{start: ask.Start, end: ask.End, records: got.Records}
	if ask.Reverse {
		slices.Reverse(g.records)
	}
	switch {
	case got.More && ask.Reverse:
		g.start = got.Last
	case got.More:
		g.end = append(slices.Clip(got.Last), 0)
	}
	p.sorted = slices.Insert(p.sorted, at, g)
	p.records += len(g.records)
	p.bytes += size
	return nil
}

// use returns the record of a key in the page's range.
func (g *page) use(key []byte) *kvpb.GetResponse {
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

// notInPage is the record of every absent key.
var notInPage = &kvpb.GetResponse{}

func (g *page) search(key []byte) (at int, found bool) {
	return slices.BinarySearchFunc(g.records, key, func(r *kvpb.Record, key []byte) int { return bytes.Compare(r.Key, key) })
}

// comparisons cover all keys that the pages have answered for. They leave out the ends of each page, where
// other clients may be writing.
func (p *pages) comparisons() (ranges []*kvpb.RangeCompare) {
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
