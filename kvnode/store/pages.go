package store

import (
	"bytes"
	"cmp"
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
		r.stamp.addTo(page, r.shard(), r.Call.GetScanPage())
		r.found = &kvpb.Response{Answer: &kvpb.Response_ScanPage{ScanPage: page}}
	}
	finishReads([]*Request{r})
}

// readPage reads one page of a scan. It uses a single iterator, so the page shows one point in time even while the
// shard is being written. A page of an etcd's entries is the exception, and relies on its bound instead (E18).
func (r *Request) readPage(from engine.FixedView, ask *kvpb.ScanPageRequest, at readTime) (*kvpb.ScanPageResponse, error) {
	if ask.Etcd != nil {
		return r.readEtcdPage(from, ask)
	}
	lower, upper := keys.DataBounds(ask.Start, ask.End)
	it, err := from.Iterate(lower, upper)
	if err != nil {
		return nil, err
	}
	b := r.newPageBuilder(ask)
	if page, err := b.read(it, at); !errors.Is(err, errNeedsChunks) {
		return page, err
	}
	if it, err = from.Iterate(nil, nil); err != nil {
		return nil, err
	}
	b, r.reservation.used = r.newPageBuilder(ask), 0
	b.stamp.restart()
	b.chunks = &rowsWithChunks{Iterator: it, lower: lower, upper: upper}
	return b.read(b.chunks, at)
}

// read fills the page from an iterator, and closes that.
func (b *pageBuilder) read(it engine.Iterator, at readTime) (*kvpb.ScanPageResponse, error) {
	defer it.Close()
	ask := b.ask
	it.OnProgress(b.endIfLate)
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
	if it.Err() != nil && len(b.page.Last) > 0 {
		// Return the records read so far, and leave the error to the request for the next page. A scan thus yields
		// every record that precedes a damaged block. A late page ends here too.
		b.page.More = true
		return b.page, nil
	}
	return b.page, it.Err()
}

var errPageLate = errors.New("the page has used its time")

// endIfLate follows the iterator's progress, and ends a late page once that has passed a key. The reported key may be
// live, so it counts as passed only at the next report.
func (b *pageBuilder) endIfLate(at []byte) error {
	switch {
	case !b.isLate():
		return nil
	case b.rows > 0:
		return errPageLate
	case b.reported == nil || bytes.Equal(at, b.reported):
		b.reported = bytes.Clone(at)
		return nil
	}
	b.page.Last = keys.UserKey(b.reported)
	return errPageLate
}

// isLate is called at each report of an iterator. It also counts that work, and tells the watchdog that the disk works.
func (b *pageBuilder) isLate() bool {
	b.request.countMoves()
	b.request.reader.Advance()
	now := b.request.store.config.Raft.Elapsed()
	if b.untilMs == 0 {
		b.untilMs = now + maxPageMs
	}
	return now >= b.untilMs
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

// pageBuilder builds one page of a scan's result from the engine's rows.
type pageBuilder struct {
	request *Request
	ask     *kvpb.ScanPageRequest
	page    *kvpb.ScanPageResponse
	limit   int
	room    int // the bytes that the page can still take
	rows    int
	// chunks is nil unless the iterator reaches the chunks of strings.
	chunks *rowsWithChunks
	// stamp is that of the shard whose row is added.
	stamp *pageStamp

	untilMs uint64 // zero before the iterator's first report
	// reported is the first key that the iterator has reported after that time.
	reported []byte
}

func (r *Request) newPageBuilder(ask *kvpb.ScanPageRequest) pageBuilder {
	return pageBuilder{
		request: r, ask: ask, page: &kvpb.ScanPageResponse{}, limit: bound(ask.Limit, maxPageRecords), room: bound(ask.MaxBytes, maxPageBytes), stamp: r.stamp,
	}
}

func (b *pageBuilder) full() bool {
	return len(b.page.Records) == b.limit || b.room <= 0 || b.rows == maxPageRows
}

// reserveRow reserves memory for adding one row to the scan page. It returns false if no memory is free. The caller
// then ends the page early, or waits for memory if the page is still empty.
func (b *pageBuilder) reserveRow(key, value []byte) bool {
	if b.ask.OnlyStamps {
		return true
	}
	bytes := len(value)
	if b.ask.KeysOnly {
		bytes = 0
	} else if b.chunks != nil {
		record, _ := keys.ParseRecord(value) // add reports the error
		bytes = record.Len()
	}
	return b.request.reserveReply(recordOverhead + len(key) + bytes)
}

// add decodes a key and value from the engine, and appends the record to the scan page unless it has expired.
func (b *pageBuilder) add(key, value []byte, at readTime) error {
	ask, page := b.ask, b.page
	b.rows++
	b.request.countRow(value)
	page.Last = append(page.Last[:0], keys.UserKey(key)...)
	record, err := keys.ParseRecord(value)
	b.request.noteExpiry(page.Last, &record, at)
	b.stamp.note(&record, at)
	switch err := cmp.Or(err, at.check(page.Last, &record)); {
	case err != nil:
		return err
	case record.Expired(at.shard), ask.OnlyStamps:
		return nil
	case record.IsCollection() && !ask.KeysOnly && !ask.WithTypes:
		return kvpb.Error(write.ScanMetCollection(page.Last, record.Type))
	}
	found := &kvpb.Record{Key: append([]byte(nil), page.Last...), Version: record.Version, ExpiryMs: record.Expiry, Type: kvpb.ValueType(record.Type.Visible())}
	if ask.WithSizes && (!record.IsCollection() || collection.IsWhole(record.Value)) {
		found.Size = uint64(len(found.Key) + record.Len())
		b.room -= len(record.Value) / sizedPerPageByte
	}
	if found.Value, err = b.valueOf(&record); err != nil {
		return err
	}
	b.room -= len(found.Key) + len(found.Value) + 16
	page.Records = append(page.Records, found)
	return nil
}

func (b *pageBuilder) valueOf(record *keys.Record) ([]byte, error) {
	switch {
	case b.ask.KeysOnly, record.IsCollection() && !b.ask.WithHeads:
		return nil, nil
	case !record.IsChunked():
		return append([]byte(nil), record.Value...), nil
	case b.chunks == nil:
		return nil, errNeedsChunks
	}
	return b.chunks.value(*record)
}

func bound(requested uint32, most int) int {
	if requested == 0 || int(requested) > most {
		return most
	}
	return int(requested)
}
