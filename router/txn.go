package router

import (
	"cmp"
	"context"
	"time"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/transact"
	"github.com/miruvor/miruvor/shard/request"
	"github.com/miruvor/miruvor/shard/write"
)

// getAtOneMoment serves a valid BatchGet as a transaction of gets (X12).
func (s *server) getAtOneMoment(ctx context.Context, r *kvpb.BatchGetRequest) (*kvpb.BatchGetResponse, error) {
	all := &kvpb.BatchGetResponse{OneMoment: true, Answers: make([]*kvpb.BatchGetAnswer, len(r.Keys))}
	if len(r.Keys) == 0 {
		return all, nil
	}
	txn := &kvpb.TxnRequest{ThenOps: make([]*kvpb.TxnOp, len(r.Keys))}
	for i, key := range r.Keys {
		txn.ThenOps[i] = &kvpb.TxnOp{Is: &kvpb.TxnOp_Get{Get: &kvpb.GetRequest{Key: key, OmitValue: r.OmitValues, WithTypes: r.WithTypes}}}
	}
	response, err := s.await(ctx, &kvpb.Request{Call: &kvpb.Request_Txn{Txn: txn}})
	if err != nil {
		return nil, err
	}
	for i, a := range response.GetTxn().Answers {
		switch d := a.GetError(); {
		case d == nil:
			all.Answers[i] = &kvpb.BatchGetAnswer{Is: &kvpb.BatchGetAnswer_Value{Value: a.GetGet()}}
		case d.WrongType:
			all.Answers[i] = &kvpb.BatchGetAnswer{Is: &kvpb.BatchGetAnswer_Error{Error: d}}
		default:
			return nil, kvpb.Error(d)
		}
	}
	return all, nil
}

// StartTxn runs a Txn with the limits of X16, or an atomic batch, over any keys.
func (s redisStore) StartTxn(ctx context.Context, r *kvpb.Request, o transact.Options, respond func(transact.Result)) {
	if d := cmp.Or(checkLarge(r), s.checkServing()); d != nil {
		respond(transact.Result{Response: kvpb.ErrorResponse(d)})
		return
	}
	s.dispatcher.StartTxn(ctx, r, o, s.until(o), respond)
}

// StartTxnInternal is to StartTxn what StartInternal is to Start.
func (s redisStore) StartTxnInternal(r *kvpb.Request, o transact.Options, respond func(transact.Result)) {
	if d := checkLarge(r); d != nil {
		respond(transact.Result{Response: kvpb.ErrorResponse(d)})
		return
	}
	s.dispatcher.StartTxn(internalCtx, r, o, s.until(o), respond)
}

func (s redisStore) until(o transact.Options) time.Time {
	if !o.Until.IsZero() {
		return o.Until
	}
	return time.Now().Add(s.config.DefaultTimeout)
}

func checkLarge(r *kvpb.Request) *kvpb.ErrorDetail {
	if r.GetBatchWrite().GetAtomic() {
		return request.CheckOwn(r)
	}
	return write.CheckLargeTxn(&kvpb.LargeTxnRequest{Txn: r.GetTxn()})
}
