package store

import (
	"errors"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/collection"
	"github.com/miruvor/miruvor/shard/engine"
	"github.com/miruvor/miruvor/shard/keys"
	"github.com/miruvor/miruvor/shard/write"
)

// errUndecided says that a record has expired by the leader's clock, but not yet by the timestamp of the last applied
// log entry. The read must wait for a newer entry.
var errUndecided = errors.New("a record may have expired")

func (r *Request) scanPage() {
	defer r.read.View.Release()
	if r.Call.GetScanPage().GetFirstOfAll() {
		r.store.load.firstPages.Add(1)
	}
	page, err := r.readPage(r.read.View, r.Call.GetScanPage(), r.at)
	if err != nil {
		r.found = r.failedRead(err)
	} else {
		r.found = &kvpb.Response{Answer: &kvpb.Response_ScanPage{ScanPage: page}}
	}
	finishReads([]*Request{r})
}

// readPage reads one page of a scan. It uses a single iterator, so the page shows one point in time even while the
// shard is being written.
func (r *Request) readPage(from engine.Snapshot, ask *kvpb.ScanPageRequest, at readTime) (*kvpb.ScanPageResponse, error) {
	it, err := from.Iterate(keys.DataBounds(ask.Start, ask.End))
	if err != nil {
		return nil, err
	}
	defer it.Close()
	b := r.newPageBuilder(ask)
	for ok := seekStart(it, ask.Reverse); ok; ok = stepOn(it, ask.Reverse) {
		if b.full() || !b.reserveRow(it.Key(), it.Value()) {
			b.page.More = true
			break
		}
		if err := b.add(it.Key(), it.Value(), at); err != nil {
			return nil, err
		}
	}
	if b.page.More && b.rows == 0 {
		return nil, errReplyBudgetFull
	}
	if it.Err() != nil && b.rows > 0 {
		// Return the records read so far, and leave the error to the request for the next page. A scan thus yields
		// every record that precedes a damaged block.
		b.page.More = true
		return b.page, nil
	}
	return b.page, it.Err()
}

func seekStart(it engine.Iterator, reverse bool) bool {
	if reverse {
		return it.Last()
	}
	return it.First()
}

func stepOn(it engine.Iterator, reverse bool) bool {
	if reverse {
		return it.Prev()
	}
	return it.Next()
}

// pageBuilder builds one page of a scan's result from the engine's rows (key-value pairs).
type pageBuilder struct {
	request *Request
	ask     *kvpb.ScanPageRequest
	page    *kvpb.ScanPageResponse
	limit   int
	room    int // the bytes that the page can still take
	rows    int
}

func (r *Request) newPageBuilder(ask *kvpb.ScanPageRequest) pageBuilder {
	return pageBuilder{request: r, ask: ask, page: &kvpb.ScanPageResponse{}, limit: bound(ask.Limit, maxPageRecords), room: bound(ask.MaxBytes, maxPageBytes)}
}

func (b *pageBuilder) full() bool {
	return len(b.page.Records) == b.limit || b.room <= 0 || b.rows == maxPageRows
}

// reserveRow reserves memory for adding one row (a key and its value) to the scan page. It returns false if no memory
// is free. The caller then ends the page early, or waits for memory if the page is still empty.
func (b *pageBuilder) reserveRow(key, value []byte) bool {
	if b.ask.KeysOnly {
		value = nil
	}
	return b.request.reserveReply(recordOverhead + len(key) + len(value))
}

// add decodes a key and value from the engine, and appends the record to the scan page unless it has expired.
func (b *pageBuilder) add(key, value []byte, at readTime) error {
	ask, page := b.ask, b.page
	b.rows++
	page.Last = append(page.Last[:0], keys.UserKey(key)...)
	record, err := keys.ParseRecord(value)
	b.request.noteExpiry(page.Last, &record, at)
	switch {
	case err != nil:
		return err
	case at.undecided(&record):
		return errUndecided
	case record.Expired(at.shard):
		return nil
	case record.Type != collection.String && !ask.KeysOnly && !ask.WithTypes:
		return kvpb.Error(write.ScanMetCollection(page.Last, record.Type))
	}
	found := &kvpb.Record{Key: append([]byte(nil), page.Last...), Version: record.Version, ExpiryMs: record.Expiry, Type: kvpb.ValueType(record.Type)}
	if !ask.KeysOnly && (record.Type == collection.String || ask.WithHeads) {
		found.Value = append([]byte(nil), record.Value...)
	}
	if ask.WithSizes && (record.Type == collection.String || collection.IsWhole(record.Value)) {
		found.Size = uint64(len(found.Key) + len(record.Value))
		b.room -= len(record.Value) / sizedPerPageByte
	}
	b.room -= len(found.Key) + len(found.Value) + 16
	page.Records = append(page.Records, found)
	return nil
}

func bound(requested uint32, most int) int {
	if requested == 0 || int(requested) > most {
		return most
	}
	return int(requested)
}
