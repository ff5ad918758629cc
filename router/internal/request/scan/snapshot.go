package scan

import (
	"context"

	"github.com/miruvor/miruvor/internal/keyspace/plainkeys"
	"github.com/miruvor/miruvor/internal/security/access"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/tenant/guard"
	"github.com/miruvor/miruvor/router/routing/cut"
)

// RangesOf returns the ranges of full keys that a scan with the request's bounds would read. It checks that the caller
// may read them.
func RangesOf(ctx context.Context, keys *plainkeys.Keyspace, r *kvpb.CreateSnapshotRequest) (all []*kvpb.SnapshotRange, err error) {
	err = keys.Scan(&kvpb.ScanRequest{Prefix: r.Prefix, Start: r.Start, End: r.End}, nil,
		func(part *kvpb.ScanRequest, _ func(*kvpb.ScanResponse) error) error {
			start, end := bounds(part.Prefix, part.Start, part.End)
			d := checkRange(part.Prefix, part.Start, part.End)
			if d == nil {
				d = guard.From(ctx).AuthorizeSpan("create_snapshot", access.Read, guard.Span{Start: start, End: end})
			}
			if d != nil {
				return kvpb.Error(d)
			}
			all = append(all, &kvpb.SnapshotRange{Start: start, End: end})
			return nil
		})
	if err == nil && len(all) == 0 {
		return nil, kvpb.Errorf(kvpb.Reason_REASON_INVALID_ARGUMENT,
			"the range has only keys of other databases and namespaces: select its database and give its plain bounds")
	}
	return all, err
}

// SendSnapshot is like Send, but reads from a snapshot, which must cover the scan (B31).
func (s *Scanner) SendSnapshot(ctx context.Context, c *cut.Cut, r *kvpb.ScanRequest, send func(*kvpb.ScanResponse) error) error {
	return s.Admit(ctx, r, func() error {
		if !c.Snapshot.Covers(bounds(r.Prefix, r.Start, r.End)) {
			return kvpb.Errorf(kvpb.Reason_REASON_INVALID_ARGUMENT, "the scan reaches outside the snapshot's range: narrow it, or take a wider snapshot")
		}
		return s.SendCut(ctx, c, r, send)
	})
}
