package kv

import (
	"cmp"
	"context"
	"log/slog"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/api/calls"
	"github.com/miruvor/miruvor/router/internal/request/scan"
	"github.com/miruvor/miruvor/router/internal/request/watch"
	"github.com/miruvor/miruvor/router/internal/tenant/guard"
	"github.com/miruvor/miruvor/shard/request"
)

// Config configures a [Service]. All fields are required.
type Config struct {
	Calls   *calls.Runner
	Scanner *scan.Scanner
	Watches *watch.Hub
	Guard   *guard.Guard
	// Gathered bounds the values that BatchGet holds while it waits for slower shards. Scans share this limit.
	Gathered *calls.GatherLimiter
	Log      *slog.Logger
	Metrics  prometheus.Registerer
}

// Service implements the unary methods of kvpb.KVServer. Its scans take a callback in place of a stream. It is safe for
// concurrent use.
type Service struct {
	kvpb.UnimplementedKVServer

	config Config
	calls  *calls.Runner
	cuts   cuts
	mode   modeObserver
}

// New returns the service that all listeners of a router share.
func New(c Config) *Service { return &Service{config: c, calls: c.Calls, cuts: newCuts(c.Metrics)} }

var oneRequest = calls.Row[*kvpb.Request]{
	Action: "request", Cost: calls.CostOf,
	Prepare: func(c calls.Call, r *kvpb.Request) *kvpb.ErrorDetail {
		return cmp.Or(c.Keys.AddToRequest(r), request.Check(r))
	},
}

// Do executes one request and waits for its response.
func (s *Service) Do(ctx context.Context, r *kvpb.Request) (*kvpb.Response, error) {
	call := oneRequest.Select(ctx, s.calls, calls.Call{})
	if call.Refusal == nil && call.Caller.PredatesSpread(r.Session) {
		if stored := s.recall(call.Context, call.Keys, r); stored != nil {
			return calls.Unwrap(stored)
		}
	}
	call, d := oneRequest.AdmitSelected(call, r)
	if d != nil {
		return nil, kvpb.Error(d)
	}
	response, err := s.calls.Await(call.Context, r)
	call.Keys.RemoveFromResponse(response)
	return response, err
}

func (s *Service) Get(ctx context.Context, r *kvpb.GetRequest) (*kvpb.GetResponse, error) {
	response, err := s.Do(ctx, &kvpb.Request{Call: &kvpb.Request_Get{Get: r}})
	return response.GetGet(), err
}

func (s *Service) Put(ctx context.Context, r *kvpb.PutRequest) (*kvpb.PutResponse, error) {
	response, err := s.Do(ctx, &kvpb.Request{Call: &kvpb.Request_Put{Put: r}})
	return response.GetPut(), err
}

func (s *Service) Delete(ctx context.Context, r *kvpb.DeleteRequest) (*kvpb.DeleteResponse, error) {
	response, err := s.Do(ctx, &kvpb.Request{Call: &kvpb.Request_Delete{Delete: r}})
	return response.GetDelete(), err
}

func (s *Service) Increment(ctx context.Context, r *kvpb.IncrementRequest) (*kvpb.IncrementResponse, error) {
	response, err := s.Do(ctx, &kvpb.Request{Call: &kvpb.Request_Increment{Increment: r}})
	return response.GetIncrement(), err
}

func (s *Service) IncrementFloat(ctx context.Context, r *kvpb.IncrementFloatRequest) (*kvpb.IncrementFloatResponse, error) {
	response, err := s.Do(ctx, &kvpb.Request{Call: &kvpb.Request_IncrementFloat{IncrementFloat: r}})
	return response.GetIncrementFloat(), err
}

func (s *Service) Append(ctx context.Context, r *kvpb.AppendRequest) (*kvpb.AppendResponse, error) {
	response, err := s.Do(ctx, &kvpb.Request{Call: &kvpb.Request_Append{Append: r}})
	return response.GetAppend(), err
}

func (s *Service) SetRange(ctx context.Context, r *kvpb.SetRangeRequest) (*kvpb.SetRangeResponse, error) {
	response, err := s.Do(ctx, &kvpb.Request{Call: &kvpb.Request_SetRange{SetRange: r}})
	return response.GetSetRange(), err
}

func (s *Service) Expire(ctx context.Context, r *kvpb.ExpireRequest) (*kvpb.ExpireResponse, error) {
	response, err := s.Do(ctx, &kvpb.Request{Call: &kvpb.Request_Expire{Expire: r}})
	return response.GetExpire(), err
}

func (s *Service) BatchWrite(ctx context.Context, r *kvpb.BatchWriteRequest) (*kvpb.BatchWriteResponse, error) {
	response, err := s.Do(ctx, &kvpb.Request{Call: &kvpb.Request_BatchWrite{BatchWrite: r}})
	return response.GetBatchWrite(), err
}

func (s *Service) Txn(ctx context.Context, r *kvpb.TxnRequest) (*kvpb.TxnResponse, error) {
	response, err := s.Do(ctx, &kvpb.Request{Call: &kvpb.Request_Txn{Txn: r}})
	return response.GetTxn(), err
}
