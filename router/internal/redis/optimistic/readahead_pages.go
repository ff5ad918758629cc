package optimistic

import (
	"slices"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/keyspace"
	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/internal/redislimit"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/redis/readahead"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/partition"
)

// pageReader saves round trips for a job that uses many keys with one {tag} (X30). Instead of reading one
// key, it scans the range around that key. The result of one scan is called a page.
//
// The pageReader decides when to scan, sends the scans, and reserves memory for the pages. An attempt scans
// within only one partition hash. For any other key, only a wide job scans, and it asks all shards (X53).
type pageReader struct {
	// opened is true once a job has wanted a range scan for a key with a {tag}.
	opened bool
	// hash is the partition hash of that key.
	hash partition.Hash
	// usable is true if the shard's feature level lets jobs read by range scans, and no scan has failed.
	usable bool
	// used is true if the attempt relies on a range scan: a job has taken a key's record, or its absence, from a
	// scan's result.
	used bool

	// shardMs holds the time of each shard from which a scan of all shards has supplied a key with an expiry.
	shardMs map[ident.ShardID]uint64

	// loaded holds the results of the scans so far.
	loaded readahead.Pages
	// bytes is the memory that the scan results take. It counts toward the memory of the Tx.
	bytes int
	// "reads" is the number of records in Tx.reads that came from range scans. A job with very many keys needs no
	// version check for each of these records, because its commit checks whole ranges (wide.go).
	reads int
	// readKeyBytes is the total length of the keys that jobs have read through range scans. checkWide subtracts it
	// from the commit's estimated size, because a commit that checks whole ranges does not list these keys.
	readKeyBytes int
}

// open prepares for range scans around a key, and reports whether they are possible. They need a key with a {tag},
// and a shard with the feature level WideTxns.
//
// The first call for such a key learns the shard's level, by a get if necessary. It also records the shard's time
// for computing TTLs, because scans do not return that time.
func (p *pageReader) open(tx *Tx, key []byte) bool {
	if readahead.TagPrefix(key) == nil || tx.confined {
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
	p.usable = level.Of(got.GetLevel()) >= level.WideTxns
	if p.usable && tx.clock.shardMs(p.hash) == 0 {
		tx.clock.set(p.hash, got.NowMs)
	}
	return p.usable
}

// shouldUse reports whether the current job should scan the range around a key, instead of reading only that key. The
// scan saves round trips if the job needs nearby keys later. That is worthwhile only after the job has used many
// keys.
func (p *pageReader) shouldUse(tx *Tx, key []byte) bool {
	many := tx.wide || len(tx.undo) >= min(pagesAfterKeys, tx.runner.config.WideAfterKeys/2)
	switch {
	case !many:
		return false
	case p.open(tx, key):
		return p.loaded.Len() < maxTagPages || p.loaded.Covers(key)
	}
	return tx.wide && tx.hasWideParts() && (p.loaded.Len() < command.MaxRanges-2 || p.loaded.Covers(key))
}

// rangeOf returns the keys that a scan around a key may read. They have its tag if possible, and else its database.
func (p *pageReader) rangeOf(tx *Tx, key []byte) keyspace.Range {
	if p.open(tx, key) {
		prefix := readahead.TagPrefix(key)
		return keyspace.Range{Start: prefix, End: kvpb.PrefixEnd(prefix)}
	}
	database, _, _ := keyspace.Parse(key)
	for _, r := range database.Ranges() {
		if r.Contains(key) {
			return r
		}
	}
	return keyspace.Range{Start: key, End: append(slices.Clip(key), 0)} // its reserved prefix is malformed
}

// replacePrefetch reports whether to read a command's keys by range scans instead of prefetching them. A prefetch
// costs one round trip per command, whereas one scan may serve many commands. So scans are better for a long series
// of commands with few keys each.
//
// A job with more than MaxKeys keys always scans, because its commit must check whole key ranges for changes.
func (p *pageReader) replacePrefetch(tx *Tx, keys [][]byte) bool {
	return len(keys) > 0 && p.shouldUse(tx, keys[0]) && (tx.wide || (len(keys) < readahead.RecordsPerKey && p.nextLimit(tx) > 0))
}

// load tries to get a key's record from a range scan, and adds the record to tx.reads. It sends a new scan if no
// earlier one covers the key. If the job does not use scans or the scan fails, load adds nothing, and the caller
// reads the key individually.
//
// Two things differ for a job with more than MaxKeys keys (tx.wide):
//   - A failed scan is returned as an error.
//   - For an absent key, noEntry is true. The caller must then not add the key to tx.entries.
func (p *pageReader) load(tx *Tx, key []byte) (noEntry bool, err error) {
	scans := !tx.dry.on && p.shouldUse(tx, key)
	if !scans && p.loaded.Len() == 0 {
		return false, nil
	}
	// A wide job reads an absent key again, because only a page saves its entry.
	if known := tx.reads[string(key)].GetResponse; known.GetFound() || (known != nil && !tx.wide) {
		return false, nil
	}
	if scans && !p.loaded.Covers(key) {
		if err := p.fetch(tx, key); err != nil && tx.wide {
			return false, err
		}
	}
	record := p.loaded.Use(key)
	if record == nil {
		return false, nil
	}
	p.used = true
	if (tx.wide || tx.dry.on) && !record.Found {
		return true, nil
	}
	if record.ExpiryMs != 0 {
		if err := p.learnTime(tx, key); err != nil {
			return false, err
		}
	}
	p.reads++
	p.readKeyBytes += len(key)
	// Stop counting the value in p.bytes, because addRead below counts it in tx.readBytes.
	p.bytes -= len(record.Value)
	if err := tx.addRead(key, read{GetResponse: record, paged: true}); err != nil {
		return false, err
	}
	if tx.dry.on {
		tx.dry.keep(nodeID{treeID: treeID{storedAt: string(key)}}, len(record.Value))
	} else if tx.job.Payer != nil {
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

// nextLimit returns the maximum number of records per scan for the job's next read-ahead. A read-ahead consists of
// two range scans, one forwards and one backwards from the needed key. Zero means that the job may not scan any more.
func (p *pageReader) nextLimit(tx *Tx) int {
	switch {
	case tx.wide:
		return p.loaded.MaxLimit()
	case int64(p.bytes) > tx.runner.config.Budget.Max/pagesShare:
		return 0
	}
	return p.loaded.LimitAfter(len(tx.entries))
}

// fetch reads the records around a key with two range scans, one forwards and one backwards. If a scan fails,
// scanning is turned off for the rest of the attempt.
func (p *pageReader) fetch(tx *Tx, key []byte) error {
	limit := p.nextLimit(tx)
	if limit == 0 {
		return tooLarge{tx.exceeds(redislimit.Commit, "uses keys that lie among more than %d others; nothing was written: use fewer at once",
			command.MaxRangeRecords)}
	}
	scans := p.loaded.Requests(p.rangeOf(tx, key), key, limit)
	responses := make([]chan *kvpb.Response, len(scans))
	for i, scan := range scans {
		responses[i] = make(chan *kvpb.Response, 1)
		tx.runner.config.Start(&kvpb.Request{Call: &kvpb.Request_ScanPage{ScanPage: scan}}, tx.options(), func(r *kvpb.Response) { responses[i] <- r })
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

// add stores the response to a range scan. The read is charged to the quota of the current job's user.
func (p *pageReader) add(tx *Tx, scan *kvpb.ScanPageRequest, response *kvpb.Response) error {
	tx.job.chargeRead(response)
	if d := response.GetError(); d != nil {
		tx.readFailed = tx.wide
		return asRefusal(kvpb.Error(d))
	}
	return p.keep(tx, scan, response.GetScanPage())
}

func (p *pageReader) keep(tx *Tx, scan *kvpb.ScanPageRequest, got *kvpb.ScanPageResponse) error {
	size := readahead.PageBytes(got)
	if err := tx.reserve(size); err != nil {
		return err
	}
	p.loaded.Add(scan, got)
	p.bytes += size
	return nil
}
