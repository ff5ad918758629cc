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

// Count implements guard.Scan.
func (s *Scanner) Count(ctx context.Context, of guard.Span, sized bool, visit func(key []byte, bytes uint64) bool) error {
	return s.Measure(ctx, of, partition.Whole, sized, func(record *kvpb.Record) bool { return visit(record.Key, record.Size) })
}

// Measure implements keycount.Scan. It takes none of the clients' scan slots. The span must be able to contain keys
// in the given range of hashes.
//
// Scan pages include the sizes of strings and small collections. Each other key is measured by separate requests
// (C27).
func (s *Scanner) Measure(ctx context.Context, of guard.Span, hashes partition.Range, sized bool, visit func(*kvpb.Record) bool) error {
	fetch := func(ctx context.Context, from parts.Pin, r *kvpb.ScanPageRequest, respond func(*kvpb.Response)) {
		r.WithSizes = sized
		s.fetchPage(ctx, from, r, respond)
	}
	r := &kvpb.ScanRequest{Start: of.Start, End: of.End, KeysOnly: true}
	divide := func(wanted partition.Range) []parts.Piece {
		return parts.Divide(s.calls.Routes.Table(), partition.Range{First: max(wanted.First, hashes.First), Last: min(wanted.Last, hashes.Last)})
	}
	return s.mergeFrom(ctx, source{divide: divide, fetch: fetch}, r, func(m *merge) error {
		for {
			records, err := popUpToUnsized(m, sized)
			if err == nil && sized {
				err = s.completeSizes(ctx, records)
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

// popUpToUnsized returns the next records of a merge. If sizes are wanted, it stops after maxMeasured records that
// have no size yet.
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

func (s *Scanner) completeSizes(ctx context.Context, records []*kvpb.Record) error {
	group, ctx := errgroup.WithContext(ctx)
	for _, record := range records {
		if record.Size > 0 {
			continue
		}
		group.Go(func() error {
			bytes, err := s.measure(ctx, record)
			record.Size = uint64(len(record.Key)) + bytes
			return err
		})
	}
	return group.Wait()
}

// measure returns the size of a string's value, or of all elements of a collection. A store of an older release
// reports no sizes in its scan pages, and can only estimate the size of a collection.
func (s *Scanner) measure(ctx context.Context, of *kvpb.Record) (bytes uint64, err error) {
	if of.Type == kvpb.ValueType_VALUE_TYPE_STRING {
		response := s.readForCount(ctx, &kvpb.Request{Call: &kvpb.Request_Get{Get: &kvpb.GetRequest{Key: of.Key, OmitValue: true}}})
		if d := response.GetError(); d != nil {
			return 0, kvpb.Error(d)
		}
		return response.GetGet().GetLength(), nil
	}
	for rank := int64(0); ; {
		v, d := s.runForCount(ctx, of.Key, collection.Op{Code: collection.Size, Ints: []int64{rank}})
		if d.GetReason() == kvpb.Reason_REASON_INVALID_ARGUMENT {
			v, d = s.runForCount(ctx, of.Key, collection.Op{Code: collection.Usage})
			bytes = uint64(v.Int)
		}
		if d != nil {
			return 0, kvpb.Error(d)
		}
		if len(v.Items) != 2 { // the reply is an estimate, or the key has become a string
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
