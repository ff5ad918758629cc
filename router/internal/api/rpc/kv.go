package rpc

import (
	"cmp"
	"context"

	"github.com/miruvor/miruvor/internal/budget"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/api/calls"
	"github.com/miruvor/miruvor/router/internal/tenant/guard"
)

// service implements the gRPC service KV. This file has the methods that send a single request.
//
// A calls.Runner handles the quotas, the deadline and the dispatching. This type assembles the responses, and bounds
// the memory that they take until the client has read them.
type service struct {
	kvpb.UnimplementedKVServer
	config    Config
	calls     *calls.Runner
	responses *responseLimiter
	backlog   *budget.Budget // bounds the memory of unanswered requests on all client streams
	cuts      cuts
	mode      modeObserver
}

func newService(c Config) *service {
	backlog := &budget.Budget{Max: 2 * c.UnreadResponses.Max}
	return &service{
		config: c, backlog: backlog.Join(c.Memory.GRPCBacklog), calls: c.Calls, cuts: newCuts(c.Metrics),
		responses: &responseLimiter{budget: c.UnreadResponses, dispatcher: c.Calls.Dispatcher},
	}
}

// Do executes one request and waits for its response.
func (s *service) Do(ctx context.Context, r *kvpb.Request) (*kvpb.Response, error) {
	ctx = guard.SelectOwn(ctx, r)
	keys, d := guard.From(ctx).Keyspace(ctx, "request")
	if d == nil && guard.From(ctx).PredatesSpread(r.Session) {
		if stored := s.recall(ctx, keys, r); stored != nil {
			return calls.Unwrap(stored)
		}
	}
	if d = cmp.Or(d, keys.AddToRequest(r)); d != nil {
		return nil, kvpb.Error(d)
	}
	response, err := s.calls.Do(ctx, r)
	keys.RemoveFromResponse(response)
	return response, err
}

func (s *service) Get(ctx context.Context, r *kvpb.GetRequest) (*kvpb.GetResponse, error) {
	response, err := s.Do(ctx, &kvpb.Request{Call: &kvpb.Request_Get{Get: r}})
	return response.GetGet(), err
}

func (s *service) Put(ctx context.Context, r *kvpb.PutRequest) (*kvpb.PutResponse, error) {
	response, err := s.Do(ctx, &kvpb.Request{Call: &kvpb.Request_Put{Put: r}})
	return response.GetPut(), err
}

func (s *service) Delete(ctx context.Context, r *kvpb.DeleteRequest) (*kvpb.DeleteResponse, error) {
	response, err := s.Do(ctx, &kvpb.Request{Call: &kvpb.Request_Delete{Delete: r}})
	return response.GetDelete(), err
}

func (s *service) Increment(ctx context.Context, r *kvpb.IncrementRequest) (*kvpb.IncrementResponse, error) {
	response, err := s.Do(ctx, &kvpb.Request{Call: &kvpb.Request_Increment{Increment: r}})
	return response.GetIncrement(), err
}

func (s *service) IncrementFloat(ctx context.Context, r *kvpb.IncrementFloatRequest) (*kvpb.IncrementFloatResponse, error) {
	response, err := s.Do(ctx, &kvpb.Request{Call: &kvpb.Request_IncrementFloat{IncrementFloat: r}})
	return response.GetIncrementFloat(), err
}

func (s *service) Append(ctx context.Context, r *kvpb.AppendRequest) (*kvpb.AppendResponse, error) {
	response, err := s.Do(ctx, &kvpb.Request{Call: &kvpb.Request_Append{Append: r}})
	return response.GetAppend(), err
}

func (s *service) SetRange(ctx context.Context, r *kvpb.SetRangeRequest) (*kvpb.SetRangeResponse, error) {
	response, err := s.Do(ctx, &kvpb.Request{Call: &kvpb.Request_SetRange{SetRange: r}})
	return response.GetSetRange(), err
}

func (s *service) Expire(ctx context.Context, r *kvpb.ExpireRequest) (*kvpb.ExpireResponse, error) {
	response, err := s.Do(ctx, &kvpb.Request{Call: &kvpb.Request_Expire{Expire: r}})
	return response.GetExpire(), err
}

func (s *service) BatchWrite(ctx context.Context, r *kvpb.BatchWriteRequest) (*kvpb.BatchWriteResponse, error) {
	response, err := s.Do(ctx, &kvpb.Request{Call: &kvpb.Request_BatchWrite{BatchWrite: r}})
	return response.GetBatchWrite(), err
}

func (s *service) Txn(ctx context.Context, r *kvpb.TxnRequest) (*kvpb.TxnResponse, error) {
	response, err := s.Do(ctx, &kvpb.Request{Call: &kvpb.Request_Txn{Txn: r}})
	return response.GetTxn(), err
}
