package fsmtest

import (
	"github.com/miruvor/miruvor/internal/process/invariant"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/collection"
	"github.com/miruvor/miruvor/shard/keys"
	"github.com/miruvor/miruvor/shard/write"
)

// readOutsideLog serves the ops that only a store's readers run.
func (s *Shard) readOutsideLog(r *kvpb.GetRequest, nowMs uint64) *kvpb.Response {
	op, err := collection.ParseOp(r.Op)
	invariant.NoError(err, "parse an op")
	response := s.get(&kvpb.GetRequest{Key: r.Key, WithHead: true}, nowMs)
	got := response.GetGet()
	if got == nil {
		return response
	}
	stored := collection.Stored{Exists: got.Found, Type: collection.Type(got.Type), Body: got.Value, Now: got.NowMs}
	if got.Found {
		stored.Nodes = keys.StoredNodes{Get: s.view.Get, Key: r.Key, ID: s.record(r.Key).Collection}
	}
	var result collection.Result
	switch op.Code {
	case collection.LongRead:
		result, err = collection.RunLong(&op, stored, collection.MaxLargeReply)
		s.longReplies = append(s.longReplies, result.Reply)
		got.Value = s.part(int64(len(s.longReplies)-1), 0)
	case collection.NextPart:
		got.Value = s.part(op.Int(0), op.Int(1))
	default:
		stored.Short = true
		result, err = collection.Run(&op, stored)
		got.Value = result.Reply
	}
	invariant.NoError(err, "run an op")
	if result.Long {
		return kvpb.ErrorResponse(write.ResultNotKept())
	}
	got.IsReply, got.Length = true, uint64(len(got.Value))
	return response
}

func (s *Shard) part(id, offset int64) []byte {
	if id >= int64(len(s.longReplies)) {
		return collection.Part{}.Encode()
	}
	part, last := collection.PartOf(s.longReplies[id], id, offset)
	if last {
		s.longReplies[id] = nil
	}
	return part.Encode()
}
