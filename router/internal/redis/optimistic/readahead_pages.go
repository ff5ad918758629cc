package optimistic

import (
	"bytes"

	"github.com/miruvor/miruvor/internal/keyspace"
	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/redis/readahead"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/partition"
)

// pageReader lets a job that uses many keys in a one-shard namespace read them by range scans (X30). The result of
// one scan is called a page (readahead.Pages). The pageReader decides when to scan, sends the scans and accounts for
// their memory. All pages of an attempt lie in one namespace.
type pageReader struct {
	// prefix is the hash tag with which all keys of the namespace begin. It is nil until the method open has chosen a
	// namespace.
	prefix []byte
	// hash is the hash of all keys of the namespace.
	hash partition.Hash
	// usable is true if the shard's feature level lets jobs read by range scans, and no scan has failed.
	usable bool
	// used is true once a key has been looked up in a scanned page instead of being read by itself.
	used bool

	// loaded holds the results of the scans so far.
	loaded readahead.Pages
	// bytes is the part of the Tx's memory that the pages take.
	bytes int
	// reads counts the records in Tx.reads that came from scans. A job with very many keys compares them as ranges,
	// and not one by one (wide.go).
	reads int
	// readKeyBytes is the total length of the keys of the records that came from scans.
	readKeyBytes int
}

// open reports whether a key can be read by range scans. The first call for a one-shard namespace asks the shard for
// its feature level. It also asks for the shard's time, which scans do not return.
func (p *pageReader) open(tx *Tx, key []byte) bool {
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

// shouldUse reports whether the current job should read a key by a range scan. Scanning is worthwhile only after the
// job has used many keys.
func (p *pageReader) shouldUse(tx *Tx, key []byte) bool {
	many := tx.wide || len(tx.undo) >= min(pagesAfterKeys, tx.runner.config.WideAfterKeys/2)
	return many && p.open(tx, key)
}

// replacePrefetch reports whether the keys of a command should come from range scans instead of a prefetch. For a
// command with many keys a prefetch is faster. A wide job (one with more than MaxKeys keys) scans anyway, because its
// commit must compare ranges instead of single keys.
func (p *pageReader) replacePrefetch(tx *Tx, keys [][]byte) bool {
	return len(keys) > 0 && p.shouldUse(tx, keys[0]) && (tx.wide || len(keys) < readahead.RecordsPerKey && p.nextLimit(tx) > 0)
}

// load adds the record of a key to tx.reads, if the job reads by range scans and the record is missing. It scans if
// no earlier scan covers the key. If the scan fails, the key is left to an ordinary read, except in a wide job (one
// with more than MaxKeys keys). The result noEntry is true if a wide job has found the key absent, so that the key
// need not be added to tx.entries.
func (p *pageReader) load(tx *Tx, key []byte) (noEntry bool, err error) {
	if !p.shouldUse(tx, key) || tx.reads[string(key)].GetResponse != nil {
		return false, nil
	}
	if !p.loaded.Covers(key) {
		if err := p.fetch(tx, key); err != nil && tx.wide {
			return false, err
		}
	}
	record := p.loaded.Use(key)
	if record == nil {
		return false, nil
	}
	p.used = true
	if tx.wide && !record.Found {
		return true, nil
	}
	p.reads++
	p.readKeyBytes += len(key)
	// From now on the value counts in tx.readBytes.
	p.bytes -= len(record.Value)
	if tx.job.Payer != nil {
		tx.job.chargeWork(readWork)
	}
	return false, tx.addRead(key, read{GetResponse: record, paged: true})
}

// nextLimit returns how many records each of the next two scans may return, one scan on each side of a key. It
// returns zero if the job may not scan any more.
func (p *pageReader) nextLimit(tx *Tx) int {
	switch {
	case tx.wide:
		return p.loaded.MaxLimit()
	case int64(p.bytes) > tx.runner.config.Budget.Max/pagesShare:
		return 0
	}
	return p.loaded.LimitAfter(len(tx.entries))
}

// fetch scans on both sides of a key that no earlier scan covers. After a failed scan, the attempt makes no more
// scans.
func (p *pageReader) fetch(tx *Tx, key []byte) error {
	limit := p.nextLimit(tx)
	if limit == 0 {
		return tooLarge{tx.exceeds("uses keys that lie among more than %d others; nothing was written: use fewer at once", command.MaxRangeRecords)}
	}
	scans := p.loaded.Requests(p.prefix, key, limit)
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

// add stores the response to a scan. It charges the current job for the read, and the memory budget for the
// response's size.
func (p *pageReader) add(tx *Tx, scan *kvpb.ScanPageRequest, response *kvpb.Response) error {
	tx.job.chargeRead(response)
	if d := response.GetError(); d != nil {
		tx.readFailed = tx.wide
		return asRefusal(kvpb.Error(d))
	}
	got := response.GetScanPage()
	size := readahead.PageBytes(got)
	if err := tx.reserve(size); err != nil {
		return err
	}
	p.loaded.Add(scan, got)
	p.bytes += size
	return nil
}
