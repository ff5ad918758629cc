package scan

import (
	"context"

	"golang.org/x/sync/errgroup"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/tenant/guard"
	"github.com/miruvor/miruvor/router/routing/parts"
	"github.com/miruvor/miruvor/shard/collection"
	"github.com/miruvor/miruvor/shard/partition"
	"github.com/miruvor/miruvor/shard/write"
)

// Count passes each key in a range to the callback, until the callback returns false. If "sized" is true, it also
// passes the key's size. Count implements guard.Scan, and serves to measure the usage of storage quotas.
func (s *Scanner) Count(ctx context.Context, of guard.Span, sized bool, visit func(key []byte, bytes uint64) bool) error {
	return s.Measure(ctx, of, partition.Whole, sized, func(record *kvpb.Record) bool { return visit(record.Key, record.Size) })
}

// Measure scans the keys that lie in both the given key range and the given hash range. It passes each key's record
// to the callback, until the callback returns false. The ranges must be compatible: if the key range is limited to
// one hash tag, the hash range must include that tag's hash. Measure implements keycount.Scan, and does not count
// towards Config.MaxScans.
//
// If "sized" is true, each record includes its size. The scan itself returns the sizes of strings and small
// collections. Other keys need separate requests (C27).
func (s *Scanner) Measure(ctx context.Context, of guard.Span, hashes partition.Range, sized bool, visit func(*kvpb.Record) bool) error {
	r := &kvpb.ScanRequest{Start: of.Start, End: of.End, KeysOnly: true, WithSizes: sized}
	divide := func(wanted partition.Range) []parts.Piece {
		return parts.Divide(s.calls.Routes.Table(), partition.Range{First: max(wanted.First, hashes.First), Last: min(wanted.Last, hashes.Last)})
	}
	return s.mergeFrom(ctx, source{divide: divide, fetch: s.fetchPage}, r, func(m *merge) error {
		for {
			records, err := popUpToUnsized(m, sized)
			if err == nil && sized {
				err = completeSizes(ctx, records, s.measure)
			}
			if err != nil || len(records) == 0 {
				return err
			}
			for _, record := range records {
				if !visit(record) {
					return nil
				}
			}
		}
	})
}

// popUpToUnsized returns the next batch of a scan's records. If "sized" is true, the caller will send an extra
// request for each record whose size is missing. To bound those requests, the batch holds at most maxMeasured such
// records.
func popUpToUnsized(m *merge, sized bool) (records []*kvpb.Record, err error) {
	for unsized := 0; unsized < maxMeasured && len(records) < messageRecords; {
		record, err := m.pop()
		if record == nil || err != nil {
			return records, err
		}
		records = append(records, record)
		if sized && record.Size == 0 {
			unsized++
		}
	}
	return records, nil
}

func completeSizes(ctx context.Context, records []*kvpb.Record, measure func(context.Context, *kvpb.Record) (uint64, error)) error {
	group, ctx := errgroup.WithContext(ctx)
	for _, record := range records {
		if record.Size > 0 {
			continue
		}
		group.Go(func() error {
			bytes, err := measure(ctx, record)
			record.Size = uint64(len(record.Key)) + bytes
			return err
		})
	}
	return group.Wait()
}

// measure asks a store for the size of a collection. A scan does not report that size if the collection has nodes.
func (s *Scanner) measure(ctx context.Context, of *kvpb.Record) (bytes uint64, err error) {
	for rank := int64(0); ; {
		v, d := s.runForCount(ctx, of.Key, collection.Op{Code: collection.Size, Ints: []int64{rank}})
		if d != nil {
			return 0, kvpb.Error(d)
		}
		// collection.Size replies with two items: the size of one piece of the collection, and the position of the
		// next piece. Any other reply means that the key has become a string.
		if len(v.Items) != 2 {
			return bytes, nil
		}
		bytes += uint64(v.Items[0].Int)
		rank = v.Items[1].Int
		if rank == 0 {
			return bytes, nil
		}
	}
}

func (s *Scanner) runForCount(ctx context.Context, key []byte, op collection.Op) (collection.Value, *kvpb.ErrorDetail) {
	reply, d := write.ReplyOf(s.readForCount(ctx, write.OpRead(key, collection.AppendOp(nil, &op))))
	if d != nil {
		return collection.Value{}, d
	}
	return reply.Decode(), nil
}

func (s *Scanner) readForCount(ctx context.Context, r *kvpb.Request) *kvpb.Response {
	responses := make(chan *kvpb.Response, 1)
	s.calls.Dispatcher.Start(ctx, r, s.calls.StepDeadline(ctx), func(response *kvpb.Response) { responses <- response })
	return <-responses
}
