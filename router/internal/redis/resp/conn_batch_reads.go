package resp

import (
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/redis/commands"
	"github.com/miruvor/miruvor/shard/write"
)

// This file merges pipelined read ops on one collection, such as two HGETs, into one Txn that reads a single snapshot
// (X12). If the ops were sent concurrently as separate requests, the second might see an older state than the first.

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

// nthRead returns the response to the nth of several read ops that were merged into one request. If that request was
// refused, for example because its response was too large, nthRead may send the op again alone. It then reserves
// memory for the new response.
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
