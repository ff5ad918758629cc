package store

import (
	"errors"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/collection"
	"github.com/miruvor/miruvor/shard/engine"
	"github.com/miruvor/miruvor/shard/keys"
	"github.com/miruvor/miruvor/shard/write"
)

// Bounds of a page. maxPageRows also counts the expired records that were skipped.
const (
	maxPageBytes   = 4 << 20
	maxPageRecords = 64 << 10
	maxPageRows    = 128 << 10
)

// errUndecided says that the shard's time has yet to pass a record's expiry.
var errUndecided = errors.New("a record may have expired")

func (r *Request) scanPage() {
	defer r.read.View.Release()
	if r.Call.GetScanPage().GetFirstOfAll() {
		r.store.load.firstPages.Add(1)
	}
	page, err := readPage(r.read.View, r.Call.GetScanPage(), r.at)
	if err != nil {
		r.found = r.failedRead(err)
	} else {
		r.found = &kvpb.Response{Answer: &kvpb.Response_ScanPage{ScanPage: page}}
	}
	finishReads([]*Request{r})
}

// readPage reads one page at one point in time: the iterator's. A view can stand for the snapshot.
func readPage(from engine.Snapshot, ask *kvpb.ScanPageRequest, at readTime) (*kvpb.ScanPageResponse, error) {
	it, err := from.Iterate(keys.DataBounds(ask.Start, ask.End))
	if err != nil {
		return nil, err
	}
	defer it.Close()
	limit, bytes := bound(ask.Limit, maxPageRecords), bound(ask.MaxBytes, maxPageBytes)
	first, next := it.First, it.Next
	if ask.Reverse {
		first, next = it.Last, it.Prev
	}
	page := &kvpb.ScanPageResponse{}
	rows := 0
	for ok := first(); ok; ok = next() {
		if len(page.Records) == limit || bytes <= 0 || rows == maxPageRows {
			page.More = true
			break
		}
		rows++
		page.Last = append(page.Last[:0], keys.UserKey(it.Key())...)
		record, err := keys.ParseRecord(it.Value())
		switch {
		case err != nil:
			return nil, err
		case at.undecided(&record):
			return nil, errUndecided
		case record.Expired(at.shard):
			continue
		case record.Type != collection.String && !ask.KeysOnly && !ask.WithTypes:
			return nil, kvpb.Error(write.ScanMetCollection(page.Last, record.Type))
		}
		found := &kvpb.Record{Key: append([]byte(nil), page.Last...), Version: record.Version, ExpiryMs: record.Expiry, Type: kvpb.ValueType(record.Type)}
		if !ask.KeysOnly && record.Type == collection.String {
			found.Value = append([]byte(nil), record.Value...)
		}
		bytes -= len(found.Key) + len(found.Value) + 16
		page.Records = append(page.Records, found)
	}
	if it.Err() != nil && rows > 0 {
		// The next page reports the error, so a scan yields every record before a damaged block.
		page.More = true
		return page, nil
	}
	return page, it.Err()
}

func bound(requested uint32, most int) int {
	if requested == 0 || int(requested) > most {
		return most
	}
	return int(requested)
}
