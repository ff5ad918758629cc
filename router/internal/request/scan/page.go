package scan

import (
	"cmp"
	"context"
	"time"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/partition"
)

// Page answers the request for a page as a single shard with all keys would (X53). The records are not of one moment.
// It checks no permissions, and is for the router's own reads, which must give a limit and a size.
func (s *Scanner) Page(ctx context.Context, r *kvpb.ScanPageRequest, deadline time.Time) *kvpb.Response {
	if _, d := s.calls.Dispatcher.Routes(); d != nil {
		return kvpb.ErrorResponse(d)
	}
	ctx, cancel := context.WithDeadline(ctx, deadline)
	defer cancel()
	held := s.gathered.Begin()
	defer held.End()
	keys := span{start: r.Start, end: r.End, reverse: r.Reverse, anyType: r.WithTypes, withHeads: r.WithHeads}
	m := newMerge(ctx, leadersOf(s.calls.Routes, s.fetchPage), &kvpb.ScanRequest{Limit: uint64(r.Limit)}, keys, held)
	page, err := &kvpb.ScanPageResponse{}, m.begin(partition.OfKeys(r.Start, r.End), s.windowBytes)
	for size := 0; err == nil && size < int(r.MaxBytes); {
		var record *kvpb.Record
		if record, err = m.pop(); record == nil {
			break
		}
		page.Records, page.Last = append(page.Records, record), record.Key
		size += record.SizeVT()
	}
	if err != nil {
		return kvpb.ErrorResponse(cmp.Or(kvpb.DetailOf(err), kvpb.Detail(kvpb.Reason_REASON_DEADLINE, "the shards did not answer a scan in time")))
	}
	page.More = m.more()
	return &kvpb.Response{Answer: &kvpb.Response_ScanPage{ScanPage: page}}
}
