package router

import (
	"context"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/guard"
	"github.com/miruvor/miruvor/shard/collection"
	"github.com/miruvor/miruvor/shard/write"
)

// countKeys implements guard.Counter. It takes none of the clients' scan slots.
func (s *server) countKeys(ctx context.Context, of guard.Span, sized bool, visit func(key []byte, bytes uint64) bool) error {
	return s.mergeShards(ctx, &kvpb.ScanRequest{Start: of.Start, End: of.End, KeysOnly: true}, func(m *merge) error {
		for {
			record, err := m.pop()
			if record == nil || err != nil {
				return err
			}
			var bytes uint64
			if sized {
				bytes, err = s.measure(ctx, record)
			}
			if err != nil || !visit(record.Key, uint64(len(record.Key))+bytes) {
				return err
			}
		}
	})
}

// measure returns the bytes of a value or of all elements. A store of an older release has no sizes in
// its pages, and can only estimate a collection.
func (s *server) measure(ctx context.Context, of *kvpb.Record) (bytes uint64, err error) {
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
		if len(v.Items) != 2 { // an estimate, or the key has become a string
			return bytes, nil
		}
		bytes += uint64(v.Items[0].Int)
		rank = v.Items[1].Int
		if rank == 0 {
			return bytes, nil
		}
	}
}

func (s *server) runForCount(ctx context.Context, key []byte, op collection.Op) (collection.Value, *kvpb.ErrorDetail) {
	reply, d := write.ReplyOf(s.readForCount(ctx, write.OpRead(key, collection.AppendOp(nil, &op))))
	if d != nil {
		return collection.Value{}, d
	}
	return reply.Decode(), nil
}

func (s *server) readForCount(ctx context.Context, r *kvpb.Request) *kvpb.Response {
	responses := make(chan *kvpb.Response, 1)
	s.dispatcher.Start(ctx, r, s.stepDeadline(ctx), func(response *kvpb.Response) { responses <- response })
	return <-responses
}
