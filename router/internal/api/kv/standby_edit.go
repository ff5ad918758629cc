package kv

import (
	"context"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/collection"
	"github.com/miruvor/miruvor/shard/request"
	"github.com/miruvor/miruvor/shard/write"
)

// edit applies a list of ops to one collection of a standby cluster, as a transaction (B16).
func (s *Service) edit(ctx context.Context, r *kvpb.StandbyEditRequest) (*kvpb.StandbyEditResponse, error) {
	call, d := requestOfEdit(r)
	if d == nil {
		d = request.CheckOwn(call)
	}
	if d != nil {
		return nil, kvpb.Error(d)
	}
	response, err := s.calls.Await(ctx, call)
	if err != nil {
		return nil, err
	}
	got := response.GetTxn()
	if !got.Succeeded || got.Applied {
		return &kvpb.StandbyEditResponse{Applied: got.Succeeded}, nil
	}
	return nil, kvpb.Errorf(kvpb.Reason_REASON_INVALID_ARGUMENT, "op %d does not fit the collection, and nothing was changed: load it whole", got.FailedOp)
}

func requestOfEdit(r *kvpb.StandbyEditRequest) (*kvpb.Request, *kvpb.ErrorDetail) {
	txn := &kvpb.TxnRequest{Compare: []*kvpb.Compare{{Key: r.Key, Condition: &kvpb.Condition{Is: &kvpb.Condition_Version{Version: r.Version}}}}}
	for i, encoded := range r.Ops {
		op, err := collection.ParseOp(encoded)
		if err != nil || !op.Code.Writes() || (!op.Code.Type().IsCollection() && op.Code != collection.ApplyPatches) {
			return nil, kvpb.Detail(kvpb.Reason_REASON_INVALID_ARGUMENT, "op %d is no change of elements that this router knows: load the collection whole", i)
		}
		txn.ThenOps = append(txn.ThenOps, write.ToTxn(write.OpWrite(r.Key, encoded, 0)))
	}
	if r.Expiry != nil {
		expire := &kvpb.Request{Call: &kvpb.Request_Expire{Expire: &kvpb.ExpireRequest{Key: r.Key, Expiry: r.Expiry}}}
		txn.ThenOps = append(txn.ThenOps, write.ToTxn(expire))
	}
	return &kvpb.Request{Call: &kvpb.Request_Txn{Txn: txn}}, nil
}
