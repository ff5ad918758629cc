package kv

import (
	"context"
	"sync"
	"time"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/api/calls"
	"github.com/miruvor/miruvor/shard/collection"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/request"
	"github.com/miruvor/miruvor/shard/write"
)

// loadCall has the loads of one call. Admission converts them to requests for shards.
type loadCall struct {
	loads    []*kvpb.LoadRequest
	requests []*kvpb.Request
	cost     calls.Cost
}

var loadPieces = calls.Row[*loadCall]{
	Action: "load", Prepare: prepareLoads,
	Cost: func(l *loadCall) calls.Cost { return l.cost },
}

// Load writes one chunk of a collection's elements, as returned by Dump. If the request has an expiry, that is set in
// the same atomic step.
func (s *Service) Load(ctx context.Context, r *kvpb.LoadRequest) (*kvpb.LoadResponse, error) {
	l := &loadCall{loads: []*kvpb.LoadRequest{r}}
	call, d := loadPieces.Admit(ctx, s.calls, l)
	if d != nil {
		return nil, kvpb.Error(d)
	}
	response, err := s.calls.Await(call.Context, l.requests[0])
	if err != nil {
		return nil, err
	}
	loaded, d := loadResponse(response)
	if d != nil {
		return nil, kvpb.Error(d)
	}
	return loaded, nil
}

// BatchLoad runs many Load requests. It first sends as many as it can in one batch of writes. It then sends the rest,
// such as those with an expiry, as separate requests. These run concurrently, so that they can share network messages
// and Raft log entries.
func (s *Service) BatchLoad(ctx context.Context, r *kvpb.BatchLoadRequest) (*kvpb.BatchLoadResponse, error) {
	if d := write.Refusal(command.CheckBatch(len(r.Loads), r.SizeVT())); d != nil {
		return nil, kvpb.Error(d)
	}
	l := &loadCall{loads: r.Loads}
	call, d := loadPieces.Admit(ctx, s.calls, l)
	if d != nil {
		return nil, kvpb.Error(d)
	}
	deadline := s.calls.Deadline(ctx)
	answers := s.loadTogether(call.Context, l.requests, deadline)
	var open sync.WaitGroup
	for i, load := range l.requests {
		if answers[i] != nil {
			continue
		}
		open.Add(1)
		s.calls.Dispatcher.Start(call.Context, load, deadline, func(response *kvpb.Response) {
			answers[i] = loadAnswer(loadResponse(response))
			open.Done()
		})
	}
	open.Wait()
	return &kvpb.BatchLoadResponse{Answers: answers}, nil
}

// loadTogether sends the requests of a BatchLoad as one batch of writes, and returns their answers. A nil answer
// means that the caller must send that request separately. The main cases are:
//   - The request sets an expiry, and so needs a transaction.
//   - The shard has answered TOO_LARGE, because the batch's result is too large to save for retries (C12). This can
//     happen if many conditional loads fail, because each failure returns the key's current value.
func (s *Service) loadTogether(ctx context.Context, loads []*kvpb.Request, deadline time.Time) []*kvpb.BatchLoadAnswer {
	answers, writes := make([]*kvpb.BatchLoadAnswer, len(loads)), &kvpb.BatchWriteRequest{}
	var places []int
	for i, load := range loads {
		if ops := load.GetTxn().ThenOps; len(ops) == 1 {
			writes.Writes = append(writes.Writes, ops[0].GetWrite())
			places = append(places, i)
		}
	}
	if command.CheckBatch(len(places), writes.SizeVT()) != nil {
		return answers
	}
	responses := make(chan *kvpb.Response, 1)
	call := &kvpb.Request{Call: &kvpb.Request_BatchWrite{BatchWrite: writes}}
	s.calls.Dispatcher.Start(ctx, call, deadline, func(r *kvpb.Response) { responses <- r })
	response := <-responses
	for n, i := range places {
		if d := response.GetError(); d != nil {
			answers[i] = loadAnswer(nil, d)
			continue
		}
		if got := response.GetBatchWrite().Answers[n]; got.GetError().GetReason() != kvpb.Reason_REASON_TOO_LARGE {
			answers[i] = loadAnswer(outcomeOfLoad(got))
		}
	}
	return answers
}

// prepareLoads refuses the whole call if any of its loads is invalid or forbidden.
func prepareLoads(c calls.Call, l *loadCall) (d *kvpb.ErrorDetail) {
	for _, load := range l.loads {
		if load.Key, d = c.Keys.FullKey(load.Key); d != nil {
			return d
		}
		r, d := requestOfLoad(load)
		if d == nil {
			d = c.Caller.Authorize("load", r)
		}
		if d != nil {
			return d
		}
		l.requests = append(l.requests, r)
		l.cost.Requests += len(r.GetTxn().ThenOps)
		l.cost.Bytes += r.SizeVT()
	}
	return nil
}

// requestOfLoad converts a LoadRequest to a transaction for the shard. The transaction writes the given elements of a
// collection. If the request has an expiry, the same transaction sets it, so that both take effect or neither does.
func requestOfLoad(r *kvpb.LoadRequest) (*kvpb.Request, *kvpb.ErrorDetail) {
	piece := write.PieceOf(r.GetPiece())
	if !piece.Type.IsCollection() {
		return nil, kvpb.Detail(kvpb.Reason_REASON_INVALID_ARGUMENT, "the piece is missing, or its type is no collection: pass it as Dump returned it")
	}
	op := collection.LoadOp(collection.AppendPiece(nil, &piece))
	load := write.OpWrite(r.Key, collection.AppendOp(nil, &op), 0)
	load.GetGeneric().Condition = r.Condition
	txn := &kvpb.TxnRequest{ThenOps: []*kvpb.TxnOp{write.ToTxn(load)}}
	if r.Expiry != nil {
		expire := &kvpb.Request{Call: &kvpb.Request_Expire{Expire: &kvpb.ExpireRequest{Key: r.Key, Expiry: r.Expiry}}}
		txn.ThenOps = append(txn.ThenOps, write.ToTxn(expire))
	}
	call := &kvpb.Request{Call: &kvpb.Request_Txn{Txn: txn}}
	return call, request.CheckOwn(call)
}

func loadAnswer(loaded *kvpb.LoadResponse, d *kvpb.ErrorDetail) *kvpb.BatchLoadAnswer {
	if d != nil {
		return &kvpb.BatchLoadAnswer{Is: &kvpb.BatchLoadAnswer_Error{Error: d}}
	}
	return &kvpb.BatchLoadAnswer{Is: &kvpb.BatchLoadAnswer_Load{Load: loaded}}
}

func loadResponse(r *kvpb.Response) (*kvpb.LoadResponse, *kvpb.ErrorDetail) {
	if d := r.GetError(); d != nil {
		return nil, d
	}
	got := r.GetTxn()
	if got.Applied {
		last := got.Answers[len(got.Answers)-1]
		return &kvpb.LoadResponse{Applied: true, Version: write.ResultOf(last.GetWrite()).Version}, nil
	}
	if d := got.Answers[got.FailedOp].GetError(); d != nil {
		return nil, d
	}
	if got.FailedOp > 0 {
		return nil, kvpb.Detail(kvpb.Reason_REASON_INVALID_ARGUMENT, "the collection has no elements, so it cannot have an expiry")
	}
	return outcomeOfLoad(got.Answers[0].GetWrite())
}

// outcomeOfLoad builds a LoadResponse from a shard's answer. LoadResponse.Applied is false if the request's condition
// did not hold.
func outcomeOfLoad(got *kvpb.WriteAnswer) (*kvpb.LoadResponse, *kvpb.ErrorDetail) {
	switch result := got.GetGeneric(); {
	case got.GetError() != nil:
		return nil, got.GetError()
	case result.GetNumber() != 0:
		return nil, refusalOfOp(collection.Reason(result.Number), collection.Reply(result.Text))
	case result.GetApplied():
		return &kvpb.LoadResponse{Applied: true, Version: result.Version}, nil
	}
	return &kvpb.LoadResponse{}, nil
}
