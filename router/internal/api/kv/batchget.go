package kv

import (
	"context"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/miruvor/miruvor/internal/budget"
	"github.com/miruvor/miruvor/internal/keyspace/plainkeys"
	"github.com/miruvor/miruvor/internal/redislimit"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/api/calls"
	"github.com/miruvor/miruvor/router/internal/request/dispatch"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/request"
)

var batchGet = calls.Row[*kvpb.BatchGetRequest]{
	Action: "batch_get", Prepare: prepareGets, Cost: costOfGets,
	WhileStopping: true, // The reads of an HTTP batch follow its writes.
}

// BatchGet reads all keys concurrently. Reads that go to the same store share messages.
func (s *Service) BatchGet(ctx context.Context, r *kvpb.BatchGetRequest) (*kvpb.BatchGetResponse, error) {
	if r.OneMoment && r.Stale != nil {
		return nil, kvpb.Errorf(kvpb.Reason_REASON_INVALID_ARGUMENT, "a read of one moment cannot be stale: give one_moment or stale")
	}
	call, d := batchGet.Admit(ctx, s.calls, r)
	if d != nil {
		return nil, kvpb.Error(d)
	}
	if r.OneMoment {
		return s.getAtOneMoment(call.Context, r)
	}
	if len(r.Keys) == 0 && call.Keys != nil {
		// Tell a gRPC client the prefix of its keys. This fails only for a call of another protocol.
		_ = grpc.SetHeader(ctx, metadata.Pairs(plainkeys.PrefixHeader, call.Keys.Confirmation()))
	}
	return s.getEach(call.Context, r, s.calls.Dispatcher.Start)
}

// prepareGets replaces r.Keys by the full keys, and checks those.
func prepareGets(c calls.Call, r *kvpb.BatchGetRequest) (d *kvpb.ErrorDetail) {
	if len(r.Keys) > command.MaxBatch {
		return redislimit.Request.Detail("the batch has %d keys, at most %d are allowed", len(r.Keys), command.MaxBatch)
	}
	if r.Keys, d = c.Keys.FullKeys(r.Keys); d != nil {
		return d
	}
	for _, key := range r.Keys {
		if d := request.CheckKey(key); d != nil {
			return d
		}
	}
	return c.Caller.AuthorizeReads("batch_get", r.Keys)
}

// costOfGets counts a batch with too many keys as one request, so that the mistake does not use up the quota.
func costOfGets(r *kvpb.BatchGetRequest) calls.Cost {
	if len(r.Keys) > command.MaxBatch {
		return calls.Cost{}
	}
	return calls.Cost{Requests: len(r.Keys), Bytes: r.SizeVT()}
}

// startFunc sends a get, as Dispatcher.Start does.
type startFunc func(ctx context.Context, get *kvpb.Request, deadline time.Time, respond func(*kvpb.Response))

// getEach reads the keys of an admitted batch independently.
func (s *Service) getEach(ctx context.Context, r *kvpb.BatchGetRequest, start startFunc) (*kvpb.BatchGetResponse, error) {
	if len(r.Keys) == 0 {
		return &kvpb.BatchGetResponse{}, nil
	}
	rest, enough := context.WithCancel(ctx)
	defer enough()
	b := &batch{answers: make([]*kvpb.BatchGetAnswer, len(r.Keys)), enough: enough, complete: make(chan struct{})}
	b.missing.Store(int64(len(r.Keys)))
	b.held = s.config.Gathered.Begin()
	if d := b.held.Reserve(budget.Cost(len(r.Keys) * answerBytes)); d != nil {
		return nil, kvpb.Error(d)
	}
	b.omitStrings = r.OmitValues && r.WithPieces
	deadline := s.calls.Deadline(ctx)
	for i, key := range r.Keys {
		get := &kvpb.Request{Call: &kvpb.Request_Get{Get: &kvpb.GetRequest{
			Key: key, Stale: r.Stale, OmitValue: r.OmitValues && !r.WithPieces, WithTypes: r.WithTypes, WithHead: r.WithPieces,
		}}}
		start(rest, get, deadline, func(response *kvpb.Response) { b.put(i, response) })
	}
	select {
	case <-b.complete:
		return b.response(), nil
	case <-ctx.Done():
	}
	if calls.ClientGone(ctx) {
		return nil, status.FromContextError(ctx.Err()).Err()
	}
	<-b.complete
	return b.response(), nil
}

// batch collects the responses of one BatchGet in request order.
type batch struct {
	answers  []*kvpb.BatchGetAnswer
	held     *calls.Gathering
	bytes    atomic.Int64
	enough   func() // cancels the reads that are still running
	missing  atomic.Int64
	complete chan struct{} // closed once every key has its answer
	// omitStrings is set if the client wants the contents of collections, but not the values of string keys. The
	// router then drops those values itself, because stores have no option to omit only strings.
	omitStrings bool
}

func (b *batch) put(i int, r *kvpb.Response) {
	b.answers[i] = b.resultOf(r)
	if b.missing.Add(-1) == 0 {
		b.held.End()
		close(b.complete)
	}
}

// resultOf converts a store's response for one key to that key's answer in the batch. Once the answers exceed the
// maximum response size, it returns TOO_LARGE instead, so that values do not pile up in memory. It then also cancels
// the outstanding reads, whose values would be discarded anyway.
func (b *batch) resultOf(r *kvpb.Response) *kvpb.BatchGetAnswer {
	if got := r.GetGet(); b.omitStrings && got != nil && got.Type == kvpb.ValueType_VALUE_TYPE_STRING {
		got.Value = nil
	}
	if b.bytes.Add(int64(r.SizeVT())) > dispatch.MaxResponseBytes {
		b.enough()
		r = kvpb.ErrorResponse(redislimit.Reply.Detail(
			"the values of this batch exceed %d bytes: ask for fewer keys at once", dispatch.MaxResponseBytes))
	}
	r = b.held.Admit(r, calls.ResponseCost(r))
	if d := r.GetError(); d != nil {
		return &kvpb.BatchGetAnswer{Is: &kvpb.BatchGetAnswer_Error{Error: d}}
	}
	return &kvpb.BatchGetAnswer{Is: &kvpb.BatchGetAnswer_Value{Value: r.GetGet()}}
}

// The method "response" builds the BatchGetResponse, once all keys are answered. It converts each small collection to
// a list of elements, as long as the response stays within its maximum size. Converting each answer on arrival would
// delay the goroutines that read from the stores.
func (b *batch) response() *kvpb.BatchGetResponse {
	room := dispatch.MaxResponseBytes - int(b.bytes.Load())
	for _, answer := range b.answers {
		got := answer.GetValue()
		if got == nil {
			continue
		}
		got.Level, got.NowMs = 0, 0
		if got.Type == kvpb.ValueType_VALUE_TYPE_STRING {
			continue
		}
		piece := calls.PieceInHead(got.Type, got.Value)
		room -= len(piece) - len(got.Value)
		got.Value, got.Length = nil, 0
		if room >= 0 {
			got.Value = piece
		}
	}
	return &kvpb.BatchGetResponse{Answers: b.answers}
}

// getAtOneMoment reads the keys of a validated BatchGet as one consistent snapshot, by running the gets in a
// transaction (X12).
func (s *Service) getAtOneMoment(ctx context.Context, r *kvpb.BatchGetRequest) (*kvpb.BatchGetResponse, error) {
	all := &kvpb.BatchGetResponse{OneMoment: true, Answers: make([]*kvpb.BatchGetAnswer, len(r.Keys))}
	if len(r.Keys) == 0 {
		return all, nil
	}
	txn := &kvpb.TxnRequest{ThenOps: make([]*kvpb.TxnOp, len(r.Keys))}
	for i, key := range r.Keys {
		txn.ThenOps[i] = &kvpb.TxnOp{Is: &kvpb.TxnOp_Get{Get: &kvpb.GetRequest{Key: key, OmitValue: r.OmitValues, WithTypes: r.WithTypes}}}
	}
	response, err := s.calls.Await(ctx, &kvpb.Request{Call: &kvpb.Request_Txn{Txn: txn}})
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
