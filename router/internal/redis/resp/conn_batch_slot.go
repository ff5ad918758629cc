package resp

import (
	"sync/atomic"

	"github.com/miruvor/miruvor/internal/budget"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/write"
)

// slot holds one request that the batch sends to a store, and later its response.
type slot struct {
	batchRequest
	at int // the slot's index in batch.slots
	// merged is the request that combines several pipelined writes to one key. It is nil unless writes were combined.
	merged *kvpb.BatchWriteRequest
	// The Txn "reads" combines several pipelined read ops on one key. It is nil unless ops were combined.
	reads    *kvpb.TxnRequest
	response atomic.Pointer[kvpb.Response]
	held     int // how many bytes are reserved for the response in the memory budget s.heldIn
	// wanted is the size of the values in the response, in bytes. It is set even if the response was dropped for lack
	// of memory.
	wanted  int
	heldIn  *budget.Budget
	respond func(*kvpb.Response)
}

// valueBytes returns the memory that the values in a response take.
func (s *slot) valueBytes(r *kvpb.Response) int {
	if s.WholeTag || s.Ops {
		return r.SizeVT()
	}
	if !s.Write {
		return len(r.GetGet().GetValue())
	}
	if !s.HasPrevious {
		return 0
	}
	n := previousBytes(r)
	for _, item := range r.GetBatchWrite().GetAnswers() {
		n += previousBytes(item)
	}
	return n
}

// previousBytes is the size of the previous value in a response.
func previousBytes(r write.Answer) int { return len(write.ResultOf(r).Previous.GetValue()) }
