package resp

import (
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/resp/commands"
	"github.com/miruvor/miruvor/shard/write"
)

// Different reading ops on one key cannot share a response, and sent side by side the later one
// might see the older state. So their slot carries them as one Txn, which reads one moment (X12).

// addRead adds a reading op to the slot of another.
func (s *slot) addRead(req *commands.KeyRequest) ref {
	if s.reads == nil {
		s.reads = &kvpb.TxnRequest{NonAtomic: true, ThenOps: []*kvpb.TxnOp{write.ToTxn(s.Request)}}
		s.Request = &kvpb.Request{Call: &kvpb.Request_Txn{Txn: s.reads}}
	}
	s.reads.ThenOps = append(s.reads.ThenOps, write.ToTxn(req.Request))
	s.Bytes += req.Bytes
	return ref{s, len(s.reads.ThenOps) - 1}
}

// nthRead returns one op's part of the response. If the replies did not fit into one, or the shard's
// level is too low, each op runs alone when its reply is due.
func (b *batch) nthRead(s *slot, response *kvpb.Response, n int) *kvpb.Response {
	switch d := response.GetError(); {
	case d == nil:
		return write.FromTxn(response.GetTxn().Answers[n])
	case d.Reason != kvpb.Reason_REASON_TOO_LARGE && d.Reason != kvpb.Reason_REASON_UNIMPLEMENTED:
		return response
	}
	responses := make(chan *kvpb.Response, 1)
	alone := &kvpb.Request{Call: &kvpb.Request_Get{Get: s.reads.ThenOps[n].GetGet()}}
	b.store.Start(b.ctx, alone, func(r *kvpb.Response) { responses <- r })
	response = <-responses
	s.heldIn.Release(s.held) // the previous op's reply is written
	s.held = 0
	s.wanted = response.SizeVT()
	if !b.hold(s, s.wanted) {
		return noMemory
	}
	return response
}
