package write

import (
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/collection"
)

// LongRead is the router's side of a [collection.LongRead].
type LongRead struct {
	Key []byte
	// Ops has the encoded op that reads, and then any uncommitted ops on the key.
	Ops           [][]byte
	MaxReplyBytes int
	// Send sends a request and waits for its response.
	Send func(*kvpb.Request) *kvpb.Response
	// Reserve is called once, before the memory for a reply of several parts is allocated.
	Reserve func(bytes int) *kvpb.ErrorDetail
}

// Run returns the response that the op would get without the limit on messages.
func (l LongRead) Run() *kvpb.Response {
	response, first := l.ask(collection.Op{Code: collection.LongRead, Ints: []int64{int64(l.MaxReplyBytes)}, Args: l.Ops})
	if response.GetError() != nil {
		return response
	}
	whole := first.Bytes
	if len(whole) < first.Total {
		if d := l.Reserve(first.Total); d != nil {
			l.next(first.ID, first.Total) // frees the store's memory
			return kvpb.ErrorResponse(d)
		}
		whole = append(make([]byte, 0, first.Total), whole...)
	}
	for len(whole) < first.Total {
		further, part := l.next(first.ID, len(whole))
		if further.GetError() != nil {
			return further
		}
		whole = append(whole, part.Bytes...)
	}
	got := response.GetGet()
	got.Value, got.Length = whole, uint64(len(whole))
	return response
}

func (l LongRead) next(id int64, offset int) (*kvpb.Response, collection.Part) {
	return l.ask(collection.Op{Code: collection.NextPart, Ints: []int64{id, int64(offset)}})
}

func (l LongRead) ask(op collection.Op) (*kvpb.Response, collection.Part) {
	response := l.Send(OpRead(l.Key, collection.AppendOp(nil, &op)))
	part := collection.ParsePart(response.GetGet().GetValue())
	if response.GetError() == nil && len(part.Bytes) == 0 {
		response = kvpb.ErrorResponse(kvpb.Detail(kvpb.Reason_REASON_BUSY, "the rest of a large reply was lost, as after a change of leader: try again"))
	}
	return response, part
}
