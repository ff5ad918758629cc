package resp

import (
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/redis/commands"
	"github.com/miruvor/miruvor/shard/write"
)

// Two different read ops on one key cannot share a response. If they were sent concurrently, the second op might see
// an older state than the first. So they share a slot, and are sent as one Txn that reads a single snapshot (X12).

// addRead adds a read op to a slot that already holds a read op on the same key.
func (s *slot) addRead(req *commands.KeyRequest) ref {
	if s.reads == nil {
		s.reads = &kvpb.TxnRequest{NonAtomic: true, ThenOps: []*kvpb.TxnOp{write.ToTxn(s.Request)}}
		s.Request = &kvpb.Request{Call: &kvpb.Request_Txn{Txn: s.reads}}
	}
	s.reads.ThenOps = append(s.reads.ThenOps, write.ToTxn(req.Request))
	s.Bytes += req.Bytes
	return ref{s, len(s.reads.ThenOps) - 1}
}

// nthRead returns the response to one of the read ops that share a slot. If the op had to be sent again by itself,
// the memory of its response is charged to the slot.
func (b *batch) nthRead(s *slot, all *kvpb.Response, n int) *kvpb.Response {
	response, ranAlone := b.executor.NthRead(b.client, s.reads, all, n)
	if !ranAlone {
		return response
	}
	s.heldIn.Release(s.held) // the previous op's reply has been written, so release its memory
	s.held = 0
	s.wanted = response.SizeVT()
	if !b.hold(s, s.wanted) {
		return noMemory
	}
	return response
}
