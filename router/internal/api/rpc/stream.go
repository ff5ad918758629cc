package rpc

import (
	"cmp"
	"context"
	"time"

	"google.golang.org/grpc"

	"github.com/miruvor/miruvor/internal/budget"
	"github.com/miruvor/miruvor/internal/keyspace/plainkeys"
	"github.com/miruvor/miruvor/internal/net/callstream"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/api/calls"
	"github.com/miruvor/miruvor/router/internal/request/tracing"
	"github.com/miruvor/miruvor/router/internal/tenant/guard"
	"github.com/miruvor/miruvor/shard/request"
)

// Stream serves many requests over one gRPC stream. Each message from the client carries a batch of requests.
// Responses may come in any order, and those that are ready at the same time share one message.
func (s *service) Stream(stream grpc.BidiStreamingServer[kvpb.Requests, kvpb.Responses]) error {
	waiting := &budget.Budget{Max: int64(s.config.MaxInflightPerStream)}
	caller := guard.From(stream.Context())
	serving := callstream.Serving{
		Name: "this router", MaxInflight: s.config.MaxInflightPerStream, Stopping: s.calls.Stopping,
		Start: func(ctx context.Context, requests []*kvpb.Request, answers *callstream.Answers) {
			// Add the caller to the context last. Every request looks it up, and the last value added is found
			// fastest.
			s.startAll(guard.With(withQueue(ctx, waiting), caller), requests, answers)
		},
		Budget: s.responses.budget, Cost: calls.ResponseCost, Backlog: s.backlog,
	}
	return serving.Serve(stream)
}

func (s *service) startAll(ctx context.Context, requests []*kvpb.Request, answers *callstream.Answers) {
	received := time.Now()
	unclaimed := claimSlot(ctx)
	var caller *guard.Caller
	var keys *plainkeys.Keyspace
	var refused *kvpb.ErrorDetail
	for _, r := range requests {
		ctx := guard.SelectOwn(ctx, r)
		if next := guard.From(ctx); next != caller {
			caller = next
			keys, refused = caller.Keyspace(ctx, "stream")
			refused = cmp.Or(refused, unclaimed)
		}
		if refused != nil {
			answers.Respond(r.SizeVT(), &kvpb.Response{Id: r.Id, Answer: &kvpb.Response_Error{Error: refused}})
			continue
		}
		if caller.PredatesSpread(r.Session) && r.Id > 0 {
			go s.answerAfterRecall(ctx, r, s.deadlineOf(r, received), answers)
			continue
		}
		s.start(ctx, r, keys, received, answers)
	}
}

func (s *service) start(ctx context.Context, req *kvpb.Request, keys *plainkeys.Keyspace, received time.Time, answers *callstream.Answers) {
	id, size := req.Id, req.SizeVT()
	span := s.startRequestSpan(ctx, req)
	respond := func(response *kvpb.Response) {
		response.Id = id
		keys.RemoveFromResponse(response)
		if span != nil {
			span.End(tracing.FailureOf(response.GetError()))
		}
		answers.Respond(size, s.responses.admit(response))
	}
	if d := cmp.Or(keys.AddToRequest(req), request.Check(req), checkID(id), s.calls.CheckServing(), calls.Charge(ctx, req)); d != nil {
		respond(kvpb.ErrorResponse(d))
		return
	}
	s.calls.Dispatcher.Start(tracing.With(ctx, span), req, s.deadlineOf(req, received), respond)
}

func (s *service) deadlineOf(req *kvpb.Request, received time.Time) time.Time {
	return received.Add(cmp.Or(time.Duration(req.TimeoutMs)*time.Millisecond, s.calls.DefaultTimeout))
}

func checkID(id uint64) *kvpb.ErrorDetail {
	if id > 0 {
		return nil
	}
	return kvpb.Detail(kvpb.Reason_REASON_INVALID_ARGUMENT, "the request has no id: number requests from 1")
}
