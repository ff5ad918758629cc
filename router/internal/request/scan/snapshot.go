package scan

import (
	"cmp"
	"context"

	"google.golang.org/protobuf/proto"

	"github.com/miruvor/miruvor/internal/keyspace/plainkeys"
	"github.com/miruvor/miruvor/internal/security/access"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/tenant/guard"
	"github.com/miruvor/miruvor/router/routing/cut"
)

// Divide returns the division of a scan whose bounds are keys of the given keyspace.
func Divide(keys *plainkeys.Keyspace, r *kvpb.ScanRequest) Division {
	return func(send func(*kvpb.ScanResponse) error, scan plainkeys.ScanFunc) error {
		return keys.Scan(proto.CloneOf(r), send, scan)
	}
}

// Ranges returns the ranges of full keys that the scan would read. It checks that the caller may read them.
func (divide Division) Ranges(ctx context.Context, action string) (all []*kvpb.SnapshotRange, err error) {
	err = divide(nil, func(part *kvpb.ScanRequest, _ func(*kvpb.ScanResponse) error) error {
		start, end := bounds(part.Prefix, part.Start, part.End)
		d := checkRange(part.Prefix, part.Start, part.End)
		if d == nil {
			d = guard.From(ctx).AuthorizeSpan(action, access.Read, guard.Span{Start: start, End: end})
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
		if err := checkCovered(c, r); err != nil {
			return err
		}
		return s.SendCut(ctx, c, r, send)
	})
}

// SendState is like SendSnapshot for the snapshot of a scan of one state. It estimates the sizes of large collections
// from their current elements. The caller must be within [Scanner.Occupy].
func (s *Scanner) SendState(ctx context.Context, c *cut.Cut, r *kvpb.ScanRequest, send func(*kvpb.ScanResponse) error) error {
	if err := cmp.Or(s.Check(ctx, r), checkCovered(c, r)); err != nil {
		return err
	}
	if r.WithSizes {
		send = s.addingSizes(ctx, send)
	}
	return s.mergeFrom(ctx, s.pinsOf(c), r, func(m *merge) error { return sendRecords(m, r, send) })
}

func checkCovered(c *cut.Cut, r *kvpb.ScanRequest) error {
	if !c.Snapshot.Covers(bounds(r.Prefix, r.Start, r.End)) {
		return kvpb.Errorf(kvpb.Reason_REASON_INVALID_ARGUMENT, "the scan reaches outside the snapshot's range: narrow it, or take a wider snapshot")
	}
	return nil
}
