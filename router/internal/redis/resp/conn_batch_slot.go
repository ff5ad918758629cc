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
	at       int                     // the slot's index in batch.slots
	merged   *kvpb.BatchWriteRequest // set if the slot carries several writes to one key
	reads    *kvpb.TxnRequest        // set if the slot carries several read ops on one key
	response atomic.Pointer[kvpb.Response]
	held     int // the bytes that are charged to s.heldIn for the response
	wanted   int // the bytes that the response needed, even if that memory was not available
	heldIn   *budget.Budget
	respond  func(*kvpb.Response)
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
