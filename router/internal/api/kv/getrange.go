package kv

import (
	"context"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/api/calls"
	"github.com/miruvor/miruvor/shard/collection"
	"github.com/miruvor/miruvor/shard/write"
)

var getRange = calls.Row[*kvpb.Request]{Action: "get", Prepare: prepareRead, Cost: calls.CostOf}

// GetRange returns a string's version, and its bytes first to last as the value. It serves HTTP's header Range.
func (s *Service) GetRange(ctx context.Context, get *kvpb.GetRequest, first, last int64) (*kvpb.GetResponse, error) {
	read := write.OpRead(get.Key, collection.AppendOp(nil, &collection.Op{Code: collection.GetRange, Ints: []int64{first, last}}))
	read.GetGet().Stale = get.Stale
	call, d := getRange.Admit(ctx, s.calls, read)
	if d != nil {
		return nil, kvpb.Error(d)
	}
	response, err := s.calls.Await(call.Context, read)
	if err != nil {
		return nil, err
	}
	reply, d := write.ReplyOf(response)
	if d != nil {
		return nil, kvpb.Error(d)
	}
	got := response.GetGet()
	if got.Type != kvpb.ValueType_VALUE_TYPE_STRING {
		return nil, kvpb.Error(write.NoValue(got.Type))
	}
	return &kvpb.GetResponse{Found: got.Found, Version: got.Version, Value: reply.Decode().Bytes}, nil
}
