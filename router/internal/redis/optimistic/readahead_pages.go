package optimistic

import (
	"slices"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/keyspace"
	"github.com/miruvor/miruvor/internal/redislimit"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/redis/readahead"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/partition"
)

// Rights tells which keys the user of a job may access.
type Rights interface {
	// RangeAround returns the widest such range that holds a key. It must not log or audit a check.
	RangeAround(key []byte) keyspace.Range
}

// pageReader saves round trips for a job that uses many keys (X30). Instead of reading one key, it scans the range
// around that key. The result of one scan is called a page. That needs no guess, and so serves any job whose keys lie
// close together.
//
// The pageReader decides when to scan, sends the scans, and reserves memory for the pages. An attempt scans within the
// {tag} of one partition hash. For any other key it asks all shards (X53).
//
//   - A job that is not wide scans only as far as its [readahead.Allowance] goes. It reads a key by itself if a scan
//     fails or is slow, because it may not need the shard that is at fault.
//   - A wide job must scan, because its commit compares ranges.
type pageReader struct {
	// allowance is that of the current job.
	allowance readahead.Allowance
	// shards is the number of shards in the cluster, or zero until it is needed.
	shards int

	// opened is true once a job has wanted a range scan for a key with a {tag}.
	opened bool
	// hash is the partition hash of that key.
	hash partition.Hash
	// usable is true if the time of that key's shard is known, and no scan has failed.
	usable bool
	// prefixes holds the distinct beginnings of keys, up to their tag, within which jobs that are not wide have scanned.
	prefixes []string
	// used is true if the attempt relies on a range scan: a job has taken a key's record, or its absence, from a
	// scan's result.
	used bool

	// shardMs holds the time of each shard from which a scan of all shards has supplied a key with an expiry.
	shardMs map[ident.ShardID]uint64

	// ofAll holds the pages of all shards that were read before the job became wide. No commit compares their ranges,
	// which would name every record in them. A key from such a page counts as read by itself.
	ofAll readahead.Pages
	// ofAllBytes is their memory, without the values that Tx.reads holds too.
	ofAllBytes int
	// ofAllEnded is true once the attempt may add no more of them.
	ofAllEnded bool

	// loaded holds all other pages.
	loaded readahead.Pages
	// bytes is the memory that the scan results take. It counts toward the memory of the Tx.
	bytes int
	// readKeyBytes is the total length of the keys that jobs have read through range scans. checkWide subtracts it
	// from the commit's estimated size, because a commit that checks whole ranges does not list these keys.
	readKeyBytes int
}

// open prepares for range scans around a key, and reports whether they are possible. They need a key with a {tag}.
//
// The first call for such a key records the shard's time for computing TTLs, by a get if necessary, because scans do
// not return that time.
func (p *pageReader) open(tx *Tx, key []byte) bool {
	if readahead.TagPrefix(key) == nil {
		return false
	}
	if p.opened {
		return p.usable && partition.Of(key) == p.hash
	}
	p.opened, p.hash = true, partition.Of(key)
	got := tx.reads[string(key)].GetResponse
	if got.GetNowMs() == 0 {
		got = tx.askShard(key).GetGet()
	}
	p.usable = got != nil
	if p.usable && tx.clock.shardMs(p.hash) == 0 {
		tx.clock.set(p.hash, got.NowMs)
	}
	return p.usable
}

// covers reports whether a page has the record of a key, or shows that it is absent.
func (p *pageReader) covers(key []byte) bool { return p.loaded.Covers(key) || p.ofAll.Covers(key) }

// serveCommand precedes the prefetch of a command's keys, and reports whether scans replace it. A prefetch costs one
// round trip for each command, whereas one page may serve many commands: 2,000 spread commands of two keys take 23
// round trips and 67 KB, and without this 2,004 and 189 KB.
func (p *pageReader) serveCommand(tx *Tx, keys [][]byte) bool {
	if tx.wide {
		return len(keys) > 0 && p.mustScan(tx, keys[0])
	}
	if !p.mayScan(tx, 1) {
		return false
	}
	isMissing := func(key []byte) bool { return tx.entries[string(key)].key == nil && tx.lacks(key) }
	if i := slices.IndexFunc(keys, isMissing); i >= 0 {
		p.readAhead(tx, keys[i])
	}
	return false
}

// load tries to get a key's record from a page, and adds the record to tx.reads. It may send new scans if no page
// covers the key. If it adds nothing, the caller reads the key individually.
//
// Two things differ for a wide job:
//   - A failed scan is returned as an error.
//   - For an absent key, noEntry is true. The caller must then not add the key to tx.entries.
func (p *pageReader) load(tx *Tx, key []byte) (noEntry bool, err error) {
	// A wide job reads an absent key again, because only a page saves its entry.
	if known := tx.reads[string(key)].GetResponse; known.GetFound() || (known != nil && !tx.wide) {
		return false, nil
	}
	switch {
	case tx.wide:
		p.dropOfAll()
		if !p.loaded.Covers(key) && p.mustScan(tx, key) {
			if err := p.fetch(tx, key); err != nil {
				return false, err
			}
		}
	case !tx.dry.on && p.mayScan(tx, 1) && tx.lacks(key):
		p.readAhead(tx, key)
	}
	if record := p.loaded.Use(key); record != nil {
		return p.take(tx, key, read{GetResponse: record, paged: true})
	}
	if record := p.ofAll.Use(key); record != nil {
		return p.take(tx, key, read{GetResponse: record})
	}
	return false, nil
}

// take moves a record from its page to tx.reads.
func (p *pageReader) take(tx *Tx, key []byte, r read) (noEntry bool, err error) {
	p.used = true
	if (tx.wide || tx.dry.on) && !r.Found {
		return true, nil
	}
	if r.ExpiryMs != 0 || firstFieldExpiry(r.GetResponse) != 0 {
		if err := p.learnTime(tx, key); err != nil {
			return false, err
		}
	}
	// The next attempt may reuse the record, and derives the shard's time from its TTL.
	if r.ExpiryMs != 0 {
		r.TtlMs = r.ExpiryMs - min(tx.clock.shardMs(partition.Of(key)), r.ExpiryMs-1)
	}
	// From here on, tx.readBytes counts the value.
	if r.paged {
		p.readKeyBytes += len(key)
		p.bytes -= len(r.Value)
	} else {
		p.ofAllBytes -= len(r.Value)
	}
	if err := tx.addRead(key, r); err != nil {
		return false, err
	}
	if tx.dry.on {
		tx.dry.keep(nodeID{treeID: treeID{storedAt: string(key)}}, len(r.Value))
		return false, nil
	}
	p.allowance.NoteMiss()
	if tx.job.Payer != nil {
		tx.job.chargeWork(readWork)
	}
	return false, nil
}

// learnTime gives tx.clock the time of a key's shard, which a scan does not return. It asks each shard once.
func (p *pageReader) learnTime(tx *Tx, key []byte) error {
	hash := partition.Of(key)
	if tx.clock.shardMs(hash) != 0 {
		return nil
	}
	shard := tx.runner.config.ShardOf(key)
	if p.shardMs[shard] == 0 {
		if tx.dry.on {
			return tx.dry.guess()
		}
		response := tx.askShard(key)
		if d := response.GetError(); d != nil {
			tx.readFailed = true
			return asRefusal(kvpb.Error(d))
		}
		if p.shardMs == nil {
			p.shardMs = map[ident.ShardID]uint64{}
		}
		p.shardMs[shard] = response.GetGet().NowMs
	}
	tx.clock.set(hash, p.shardMs[shard])
	return nil
}

// mayScan reports whether a job that is not wide can afford the pages around a key, from so many shards.
func (p *pageReader) mayScan(tx *Tx, shards int) bool {
	usedKeys := len(tx.undo) * max(1, MaxKeys/tx.runner.config.WideAfterKeys) // a test's small jobs reach pages too
	return p.allowance.Covers(usedKeys, shards) && p.hasMemory(tx)
}

func (p *pageReader) hasMemory(tx *Tx) bool {
	return int64(p.bytes+p.ofAllBytes) <= tx.runner.config.Budget.Max/pagesShare
}

// readAhead reads the pages around a key for a job that is not wide, if it can.
func (p *pageReader) readAhead(tx *Tx, key []byte) {
	if p.scansWithinTag(tx, key) {
		p.usable = p.tryScans(tx, &p.loaded, &p.bytes, tagRange(key), key, 1)
		return
	}
	if p.ofAllEnded {
		return
	}
	if p.shards == 0 {
		p.shards = tx.runner.config.Shards()
	}
	if p.mayScan(tx, p.shards) {
		p.ofAllEnded = !p.tryScans(tx, &p.ofAll, &p.ofAllBytes, databaseRange(key), key, p.shards)
	}
}

// scansWithinTag reports whether readAhead asks only the key's shard, and counts the key's prefix if so.
func (p *pageReader) scansWithinTag(tx *Tx, key []byte) bool {
	if !p.open(tx, key) || p.loaded.Len() >= maxTagPages {
		return false
	}
	prefix := string(readahead.TagPrefix(key))
	if len(p.prefixes) < maxTagPrefixes && !slices.Contains(p.prefixes, prefix) {
		p.prefixes = append(p.prefixes, prefix)
	}
	return slices.Contains(p.prefixes, prefix)
}

// tryScans adds the pages around a key to "pages", and their memory to "held". It returns false after a failure.
func (p *pageReader) tryScans(tx *Tx, pages *readahead.Pages, held *int, within keyspace.Range, key []byte, shards int) (ok bool) {
	if pages.MaxLimit() == 0 {
		return true
	}
	scans := pages.Requests(tx.job.narrow(within, key), key, pages.MaxLimit())
	request := func(i int) *kvpb.Request { return scanRequest(scans[i]) }
	add := func(i int, response *kvpb.Response) bool {
		tx.job.chargeRead(response)
		p.allowance.NotePage(response.GetScanPage(), shards)
		return tx.keepPage(pages, held, scans[i], response) == nil
	}
	tx.Blocked(func() { ok = tx.readTogether(len(scans), len(scans), request, add) })
	return ok
}

// dropOfAll frees the pages in p.ofAll, for a job that has become wide or lacks memory.
func (p *pageReader) dropOfAll() { p.ofAll, p.ofAllBytes, p.ofAllEnded = readahead.Pages{}, 0, true }

// mustScan reports whether a wide job reads a key from a page.
func (p *pageReader) mustScan(tx *Tx, key []byte) bool {
	if p.open(tx, key) {
		return p.loaded.Len() < maxTagPages || p.loaded.Covers(key)
	}
	return p.loaded.Len() < command.MaxRanges-2 || p.loaded.Covers(key)
}

// fetch reads the pages around a key for a wide job.
func (p *pageReader) fetch(tx *Tx, key []byte) error {
	limit := p.loaded.MaxLimit()
	if limit == 0 {
		return tooLarge{tx.exceeds(redislimit.Commit, "uses keys that lie among more than %d others; nothing was written: use fewer at once",
			command.MaxRangeRecords)}
	}
	within := databaseRange(key)
	if p.open(tx, key) {
		within = tagRange(key)
	}
	scans := p.loaded.Requests(tx.job.narrow(within, key), key, limit)
	responses := make([]chan *kvpb.Response, len(scans))
	for i, scan := range scans {
		responses[i] = make(chan *kvpb.Response, 1)
		tx.runner.config.Start(scanRequest(scan), tx.options(), func(r *kvpb.Response) { responses[i] <- r })
	}
	for i, scan := range scans {
		var response *kvpb.Response
		tx.Blocked(func() { response = <-responses[i] })
		if err := p.add(tx, scan, response); err != nil {
			p.usable = false
			return err
		}
	}
	return nil
}

// add stores the response to a wide job's scan. The read is charged to the quota of the job's user.
func (p *pageReader) add(tx *Tx, scan *kvpb.ScanPageRequest, response *kvpb.Response) error {
	tx.job.chargeRead(response)
	if d := response.GetError(); d != nil {
		tx.readFailed = true
		return asRefusal(kvpb.Error(d))
	}
	return tx.keepPage(&p.loaded, &p.bytes, scan, response)
}

func (tx *Tx) keepPage(pages *readahead.Pages, held *int, scan *kvpb.ScanPageRequest, response *kvpb.Response) error {
	size := readahead.PageBytes(response.GetScanPage())
	if err := tx.reserve(size); err != nil {
		return err
	}
	pages.Add(scan, response.GetScanPage())
	*held += size
	return nil
}

func scanRequest(scan *kvpb.ScanPageRequest) *kvpb.Request {
	return &kvpb.Request{Call: &kvpb.Request_ScanPage{ScanPage: scan}}
}

// tagRange returns the keys that begin as a key does, up to the end of its {tag}.
func tagRange(key []byte) keyspace.Range {
	prefix := readahead.TagPrefix(key)
	return keyspace.Range{Start: prefix, End: kvpb.PrefixEnd(prefix)}
}

// databaseRange returns the range of a key's database that holds the key.
func databaseRange(key []byte) keyspace.Range {
	database, _, _ := keyspace.Parse(key)
	for _, r := range database.Ranges() {
		if r.Contains(key) {
			return r
		}
	}
	return keyspace.Range{Start: key, End: append(slices.Clip(key), 0)} // its reserved prefix is malformed
}

// narrow returns the part of a range around a key that the job's user may access.
func (j *Job) narrow(r keyspace.Range, key []byte) keyspace.Range {
	if j.Rights == nil {
		return r
	}
	allowed := j.Rights.RangeAround(key)
	if r.Contains(allowed.Start) {
		r.Start = allowed.Start
	}
	if len(allowed.End) > 0 && r.Contains(allowed.End) {
		r.End = allowed.End
	}
	return r
}
