package scan

import (
	"context"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/tenant/guard"
	"github.com/miruvor/miruvor/shard/collection"
)

// addingSizes wraps the callback of a client's scan with sizes. It fills in those that the stores' pages lack.
func (s *Scanner) addingSizes(ctx context.Context, send func(*kvpb.ScanResponse) error) func(*kvpb.ScanResponse) error {
	return func(m *kvpb.ScanResponse) error {
		guard.From(ctx).Pace(ctx)
		if err := completeSizes(ctx, m.Records, s.estimate); err != nil {
			return err
		}
		return send(m)
	}
}

// estimate is like measure, but takes one read for a collection of any size, so the client's timeout suffices.
func (s *Scanner) estimate(ctx context.Context, of *kvpb.Record) (uint64, error) {
	if of.Type == kvpb.ValueType_VALUE_TYPE_STRING {
		return s.measure(ctx, of)
	}
	switch v, d := s.runForCount(ctx, of.Key, collection.Op{Code: collection.Footprint}); {
	case d == nil:
		return uint64(v.Int), nil
	case d.Reason == kvpb.Reason_REASON_INVALID_ARGUMENT: // the store is too old for this op
		return s.measure(ctx, of)
	default:
		return 0, kvpb.Error(d)
	}
}
