package router

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"google.golang.org/grpc/status"

	"github.com/miruvor/miruvor/internal/budget"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/dispatch"
	"github.com/miruvor/miruvor/router/guard"
	"github.com/miruvor/miruvor/router/routes"
	"github.com/miruvor/miruvor/router/watch"
	"github.com/miruvor/miruvor/shard/request"
)

// server implements the KV service of gRPC, and serves the Redis and HTTP listeners through the
// adapters in redis.go and http.go. This file has the calls that are one request.
//
// Every call takes the same steps: validate, refuse if the router is stopping, charge the caller's
// quota, choose a deadline, and hand one or more requests to the dispatcher. The dispatcher checks
// the rights for each request and retries it; no call here retries. What remains is to assemble the
// responses, and to bound the memory that they take until the client has read them.
type server struct {
	kvpb.UnimplementedKVServer
	dispatcher *dispatch.Dispatcher
	cache      *routes.Cache
	guard      *guard.Guard
	config     Config
	responses  *responseLimiter
	gathered   *gatherLimiter
	scans      *budget.Shared // counts the running scans
	stopping   <-chan struct{}
	watches    *watch.Hub
	cuts       cuts
}

func (r *Router) newServer(registry *prometheus.Registry) *server {
	unread := &budget.Budget{Max: r.config.MaxHeldBytes}
	queues := &queues{unary: budget.Budget{Max: r.config.maxUnaryCalls()}}
	dispatcher := dispatch.New(dispatch.Config{
		Routes:           r.cache,
		Stores:           r.pool,
		MaxInflight:      r.config.MaxInflight,
		MaxInflightBytes: r.config.MaxInflightBytes,
		UnreadResponses:  unread,
		QueueOf:          queues.of,
		SlowRequest:      r.config.SlowRequest,
		WriteInterval:    r.config.WriteInterval,
		NoTxnGroups:      r.config.NoTxnGroups,
		Recorder:         r.recorder,
		Log:              r.config.Log,
		Metrics:          registry,
	})
	return &server{
		dispatcher: dispatcher,
		cache:      r.cache,
		guard:      r.guard,
		config:     r.config,
		responses:  &responseLimiter{budget: unread, dispatcher: dispatcher},
		gathered:   &gatherLimiter{budget: budget.Budget{Max: r.config.MaxHeldBytes}, dispatcher: dispatcher},
		scans:      &budget.Shared{Max: int64(r.config.MaxScans)},
		stopping:   r.stopping,
		cuts:       newCuts(registry),
	}
}

func (s *server) Get(ctx context.Context, r *kvpb.GetRequest) (*kvpb.GetResponse, error) {
	response, err := s.do(ctx, &kvpb.Request{Call: &kvpb.Request_Get{Get: r}})
	return response.GetGet(), err
}

func (s *server) Put(ctx context.Context, r *kvpb.PutRequest) (*kvpb.PutResponse, error) {
	response, err := s.do(ctx, &kvpb.Request{Call: &kvpb.Request_Put{Put: r}})
	return response.GetPut(), err
}

func (s *server) Delete(ctx context.Context, r *kvpb.DeleteRequest) (*kvpb.DeleteResponse, error) {
	response, err := s.do(ctx, &kvpb.Request{Call: &kvpb.Request_Delete{Delete: r}})
	return response.GetDelete(), err
}

func (s *server) Increment(ctx context.Context, r *kvpb.IncrementRequest) (*kvpb.IncrementResponse, error) {
	response, err := s.do(ctx, &kvpb.Request{Call: &kvpb.Request_Increment{Increment: r}})
	return response.GetIncrement(), err
}

func (s *server) IncrementFloat(ctx context.Context, r *kvpb.IncrementFloatRequest) (*kvpb.IncrementFloatResponse, error) {
	response, err := s.do(ctx, &kvpb.Request{Call: &kvpb.Request_IncrementFloat{IncrementFloat: r}})
	return response.GetIncrementFloat(), err
}

func (s *server) Append(ctx context.Context, r *kvpb.AppendRequest) (*kvpb.AppendResponse, error) {
	response, err := s.do(ctx, &kvpb.Request{Call: &kvpb.Request_Append{Append: r}})
	return response.GetAppend(), err
}

func (s *server) SetRange(ctx context.Context, r *kvpb.SetRangeRequest) (*kvpb.SetRangeResponse, error) {
	response, err := s.do(ctx, &kvpb.Request{Call: &kvpb.Request_SetRange{SetRange: r}})
	return response.GetSetRange(), err
}

func (s *server) Expire(ctx context.Context, r *kvpb.ExpireRequest) (*kvpb.ExpireResponse, error) {
	response, err := s.do(ctx, &kvpb.Request{Call: &kvpb.Request_Expire{Expire: r}})
	return response.GetExpire(), err
}

func (s *server) BatchWrite(ctx context.Context, r *kvpb.BatchWriteRequest) (*kvpb.BatchWriteResponse, error) {
	response, err := s.do(ctx, &kvpb.Request{Call: &kvpb.Request_BatchWrite{BatchWrite: r}})
	return response.GetBatchWrite(), err
}

func (s *server) Txn(ctx context.Context, r *kvpb.TxnRequest) (*kvpb.TxnResponse, error) {
	response, err := s.do(ctx, &kvpb.Request{Call: &kvpb.Request_Txn{Txn: r}})
	return response.GetTxn(), err
}

// do executes one request and waits for its response.
func (s *server) do(ctx context.Context, r *kvpb.Request) (*kvpb.Response, error) {
	if d := cmp.Or(request.Check(r), s.checkServing(), charge(ctx, r)); d != nil {
		return nil, kvpb.Error(d)
	}
	return s.await(ctx, r)
}

// await is do for a request that has been checked and charged.
func (s *server) await(ctx context.Context, r *kvpb.Request) (*kvpb.Response, error) {
	responses := make(chan *kvpb.Response, 1)
	s.dispatcher.Start(ctx, r, s.deadline(ctx), func(response *kvpb.Response) { responses <- response })
	return awaitResponse(ctx, responses)
}

func awaitResponse(ctx context.Context, responses <-chan *kvpb.Response) (*kvpb.Response, error) {
	select {
	case response := <-responses:
		return unwrap(response)
	case <-ctx.Done():
	}
	if clientGone(ctx) {
		return nil, status.FromContextError(ctx.Err()).Err() // the client is gone
	}
	return unwrap(<-responses)
}

func unwrap(response *kvpb.Response) (*kvpb.Response, error) {
	if d := response.GetError(); d != nil {
		return nil, kvpb.Error(d)
	}
	return response, nil
}

// clientGone reports whether a finished context was canceled. If its deadline passed instead,
// wait for the flight: its deadline is earlier, and it knows whether the call may have taken
// effect.
func clientGone(ctx context.Context) bool { return !errors.Is(ctx.Err(), context.DeadlineExceeded) }

// deadline is slightly before the client's, so that the error reaches it in time.
func (s *server) deadline(ctx context.Context) time.Time {
	at, ok := ctx.Deadline()
	if !ok {
		return time.Now().Add(s.config.DefaultTimeout)
	}
	return at.Add(-min(time.Until(at)/10, 50*time.Millisecond))
}

// checkServing returns an error if the router is stopping.
func (s *server) checkServing() *kvpb.ErrorDetail {
	select {
	case <-s.stopping:
		return kvpb.Detail(kvpb.Reason_REASON_SHUTTING_DOWN, "this router is stopping: use another")
	default:
		return nil
	}
}
