package resp

import (
	"sync/atomic"

	"github.com/miruvor/miruvor/internal/budget"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/redis/commands"
	"github.com/miruvor/miruvor/shard/write"
)

// slot holds one request that the batch sends to a store, and later its response.
type slot struct {
	batchRequest
	at int // the slot's index in batch.slots
	// merged is the request that combines several pipelined writes to one key. It is nil unless writes were combined.
	merged *kvpb.BatchWriteRequest
	// The Txn "reads" combines several pipelined read ops on one key. It is nil unless ops were combined.
	reads *kvpb.TxnRequest
	// readsAlone is set once one of those ops has run again. The later ones must not show an older state.
	readsAlone bool
	repeats    int // how many later reads of the key share this one
	response   atomic.Pointer[kvpb.Response]
	held       int // how many bytes are reserved for the response in the memory budget s.heldIn
	// wanted is the size of the values in the response, in bytes. It is set even if the response was dropped for lack
	// of memory.
	wanted  int
	heldIn  *budget.Budget
	respond func(*kvpb.Response)
}

// addRead adds a read op to a slot that already holds a read op on the same key. The ops become one Txn, which reads
// a single snapshot (X12). As concurrent requests, the second might see an older state than the first.
func (s *slot) addRead(req *commands.KeyRequest) ref {
	if s.reads == nil {
		s.reads = &kvpb.TxnRequest{NonAtomic: true, ThenOps: []*kvpb.TxnOp{write.ToTxn(s.Request)}}
		s.Request = &kvpb.Request{Call: &kvpb.Request_Txn{Txn: s.reads}}
	}
	s.reads.ThenOps = append(s.reads.ThenOps, write.ToTxn(req.Request))
	s.Bytes += req.Bytes
	return ref{s, len(s.reads.ThenOps) - 1}
}

func (s *slot) onlyReads() bool { return !s.Write && s.job == nil }

// release frees the memory that is reserved for the response.
func (s *slot) release() {
	s.heldIn.Release(s.held)
	s.held = 0
}

// drop replaces the response as if there had been no memory for it.
func (s *slot) drop() {
	s.release()
	s.response.Store(noMemory)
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
