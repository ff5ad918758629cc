package rpc

import (
	"cmp"
	"context"
	"time"

	"google.golang.org/grpc"

	"github.com/miruvor/miruvor/internal/budget"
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
		Budget: s.responses.budget, Cost: calls.ResponseCost, Backlog: s.backlog, Parts: countParts,
	}
	return serving.Serve(stream)
}

func countParts(r *kvpb.Request) int {
	all, _ := request.Parts(r)
	return all
}

var streamed = calls.Row[*kvpb.Request]{
	Action: "stream", Cost: calls.CostOf,
	Prepare: func(c calls.Call, r *kvpb.Request) *kvpb.ErrorDetail {
		return cmp.Or(c.Keys.AddToRequest(r), request.Check(r), checkID(r.Id))
	},
}

func (s *service) startAll(ctx context.Context, requests []*kvpb.Request, answers *callstream.Answers) {
	received := time.Now()
	unclaimed := claimSlot(ctx)
	var call calls.Call
	for _, r := range requests {
		call = streamed.Select(ctx, s.calls, call)
		switch refused := cmp.Or(call.Refusal, unclaimed); {
		case refused != nil:
			answers.RespondTo(answers.SizeOf(r), &kvpb.Response{Id: r.Id, Answer: &kvpb.Response_Error{Error: refused}})
		case call.Caller.PredatesSpread(r.Session) && r.Id > 0:
			go s.answerAfterRecall(call.Context, r, s.deadlineOf(r, received), answers)
		default:
			s.start(call, r, received, answers)
		}
	}
}

func (s *service) start(call calls.Call, req *kvpb.Request, received time.Time, answers *callstream.Answers) {
	ctx, keys := call.Context, call.Keys
	id, size := req.Id, answers.SizeOf(req)
	span := s.startRequestSpan(ctx, req)
	respond := func(response *kvpb.Response) {
		response.Id = id
		keys.RemoveFromResponse(response)
		if span != nil {
			span.End(tracing.FailureOf(response.GetError()))
		}
		answers.RespondTo(size, s.responses.admit(response))
	}
	if _, d := streamed.AdmitSelected(call, req); d != nil {
		respond(kvpb.ErrorResponse(d))
		return
	}
	s.calls.Dispatcher.Start(tracing.With(ctx, span), req, s.deadlineOf(req, received), respond)
}

// answerAfterRecall serves a request of a stream that may have taken effect in its namespace's former shard (G9).
func (s *service) answerAfterRecall(ctx context.Context, r *kvpb.Request, deadline time.Time, answers *callstream.Answers) {
	ctx, cancel := context.WithDeadline(ctx, deadline)
	defer cancel()
	id, size := r.Id, answers.SizeOf(r)
	response, err := s.Do(ctx, r)
	if err != nil {
		response = kvpb.ErrorResponse(cmp.Or(kvpb.DetailOf(err), kvpb.Detail(kvpb.Reason_REASON_CONNECTION_LOST, "the stream has ended")))
	}
	response.Id = id
	answers.RespondTo(size, s.responses.admit(response))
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
