package router

import (
	"context"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/write"
)

// Txn is a single flight, because all its keys have one hash (T2).
func (s *server) Txn(ctx context.Context, r *kvpb.TxnRequest) (*kvpb.TxnResponse, error) {
	answer, err := s.do(ctx, &kvpb.Request{Call: &kvpb.Request_Txn{Txn: r}})
	return answer.GetTxn(), err
}

func txnValueBytes(r *kvpb.TxnResponse) (n int) {
	for _, a := range r.GetAnswers() {
		n += len(a.GetGet().GetValue()) + len(write.ResultOf(a.GetWrite()).Previous.GetValue())
	}
	return n
}
