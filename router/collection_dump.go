package router

import (
	"cmp"
	"context"
	"strings"
	"sync"

	"github.com/miruvor/miruvor/internal/invariant"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/guard"
	"github.com/miruvor/miruvor/shard/collection"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/request"
	"github.com/miruvor/miruvor/shard/write"
)

// Clients reach the elements of a collection only as pieces (C22), and never see the encoding of an op
// or of a head. Dump and Load are one op each, so they have the rights, quotas and retries of a get or
// a write. A call for each small collection would cost far more than its data. So scans and BatchGet
// can return their pieces, and BatchLoad writes many.

// Dump returns one piece of a collection, as it is now or as it was at a cut.
func (s *server) Dump(ctx context.Context, r *kvpb.DumpRequest) (*kvpb.DumpResponse, error) {
	op := collection.DumpOp(r.Offset)
	read := write.OpRead(r.Key, collection.AppendOp(nil, &op))
	read.GetGet().Stale = r.Stale
	if d := s.admitOwn(ctx, read); d != nil {
		return nil, kvpb.Error(d)
	}
	var response *kvpb.Response
	var err error
	if len(r.CutToken) > 0 {
		response, err = s.getAtCut(ctx, r.CutToken, read.GetGet())
	} else {
		response, err = s.await(ctx, read)
	}
	if err != nil {
		return nil, err
	}
	return dumpResponse(response)
}

// admitOwn checks and charges a request that the router has built for a client's call.
func (s *server) admitOwn(ctx context.Context, r *kvpb.Request) *kvpb.ErrorDetail {
	if d := cmp.Or(request.CheckOwn(r), s.checkServing()); d != nil {
		return d
	}
	return charge(ctx, r)
}

func (s *server) getAtCut(ctx context.Context, token []byte, get *kvpb.GetRequest) (*kvpb.Response, error) {
	if get.Stale != nil {
		return nil, kvpb.Errorf(kvpb.Reason_REASON_INVALID_ARGUMENT, "a dump of a cut cannot be stale: only one store has each shard's part")
	}
	c, d := s.parseCut(token)
	if d != nil {
		return nil, kvpb.Error(d)
	}
	pin, responses := c.PinOf(get.Key), make(chan *kvpb.Response, 1)
	s.dispatcher.StartAtStore(ctx, pin.Store, pin.Shard, c.Get(pin, get), s.deadline(ctx), func(r *kvpb.Response) { responses <- r })
	response, err := awaitResponse(ctx, responses)
	if err == nil { // so the caller has a right to read, and the cut exists
		s.renewIfDue(c)
	}
	return response, err
}

func dumpResponse(r *kvpb.Response) (*kvpb.DumpResponse, error) {
	reply, d := write.ReplyOf(r)
	if d != nil {
		return nil, kvpb.Error(d)
	}
	got := cmp.Or(r.GetGet(), r.GetPinGet())
	dumped := &kvpb.DumpResponse{Version: got.Version, ExpiryMs: got.ExpiryMs}
	switch v := reply.Decode(); {
	case !got.Found, v.Kind == collection.KindError && string(v.Bytes) == collection.LoadingText:
		return dumped, nil
	case got.Type == kvpb.ValueType_VALUE_TYPE_STRING:
		d := kvpb.Detail(kvpb.Reason_REASON_INVALID_ARGUMENT, "the key holds a string, which has no pieces: use Get")
		d.WrongType = true
		return nil, kvpb.Error(d)
	case v.Kind == collection.KindError:
		return nil, kvpb.Error(refusalOfOp(collection.TooLarge, v.Bytes))
	default:
		piece, err := collection.ParsePiece(v.Bytes)
		if err != nil {
			return nil, kvpb.Errorf(kvpb.Reason_REASON_UNIMPLEMENTED, "this router cannot read the store's piece (%v): upgrade it", err)
		}
		dumped.Piece = write.PieceMessage(&piece)
		return dumped, nil
	}
}

// pieceInHead returns an encoded kvpb.Piece with all elements of a small collection, or nil. It stays
// encoded because budgets count bytes, and a decoded element takes over a hundred more.
func pieceInHead(t kvpb.ValueType, head []byte) []byte {
	if len(head) == 0 {
		return nil
	}
	piece, whole := collection.PieceInHead(collection.Type(t), head)
	if !whole {
		return nil
	}
	encoded, err := write.PieceMessage(&piece).MarshalVT()
	invariant.NoError(err, "encode a piece")
	return encoded
}

// Load stores one piece of a collection, and its expiry in the same step.
func (s *server) Load(ctx context.Context, r *kvpb.LoadRequest) (*kvpb.LoadResponse, error) {
	loads, d := s.admitLoads(ctx, r)
	if d != nil {
		return nil, kvpb.Error(d)
	}
	response, err := s.await(ctx, loads[0])
	if err != nil {
		return nil, err
	}
	loaded, d := loadResponse(response)
	if d != nil {
		return nil, kvpb.Error(d)
	}
	return loaded, nil
}

// BatchLoad starts all loads at once. Those of one store share messages, and those of one shard
// share log entries.
func (s *server) BatchLoad(ctx context.Context, r *kvpb.BatchLoadRequest) (*kvpb.BatchLoadResponse, error) {
	if d := write.Refusal(command.CheckBatch(len(r.Loads), r.SizeVT())); d != nil {
		return nil, kvpb.Error(d)
	}
	loads, d := s.admitLoads(ctx, r.Loads...)
	if d != nil {
		return nil, kvpb.Error(d)
	}
	answers, deadline := make([]*kvpb.BatchLoadAnswer, len(loads)), s.deadline(ctx)
	var open sync.WaitGroup
	open.Add(len(loads))
	for i, load := range loads {
		s.dispatcher.Start(ctx, load, deadline, func(response *kvpb.Response) {
			answers[i] = loadAnswer(response)
			open.Done()
		})
	}
	open.Wait()
	return &kvpb.BatchLoadResponse{Answers: answers}, nil
}

// admitLoads builds, checks and charges the requests of a call. If one is refused, none starts.
func (s *server) admitLoads(ctx context.Context, loads ...*kvpb.LoadRequest) ([]*kvpb.Request, *kvpb.ErrorDetail) {
	if d := s.checkServing(); d != nil {
		return nil, d
	}
	requests := make([]*kvpb.Request, len(loads))
	writes, bytes := 0, 0
	for i, load := range loads {
		r, d := requestOfLoad(load)
		if d == nil {
			d = guard.From(ctx).Authorize("load", r)
		}
		if d != nil {
			return nil, d
		}
		requests[i] = r
		writes += len(r.GetTxn().ThenOps)
		bytes += r.SizeVT()
	}
	return requests, chargeCall(ctx, "load", writes, bytes)
}

// requestOfLoad is a transaction, so that the expiry is set only if the piece is stored.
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

func loadAnswer(r *kvpb.Response) *kvpb.BatchLoadAnswer {
	loaded, d := loadResponse(r)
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
	if result := got.Answers[0].GetWrite().GetGeneric(); result.GetNumber() != 0 {
		return nil, refusalOfOp(collection.Reason(result.Number), collection.Reply(result.Text).Decode().Bytes)
	}
	return &kvpb.LoadResponse{}, nil // the condition did not hold
}

// refusalOfOp converts an error reply, whose first word is for Redis clients.
func refusalOfOp(why collection.Reason, text []byte) *kvpb.ErrorDetail {
	_, message, _ := strings.Cut(string(text), " ")
	if why == collection.TooLarge {
		return kvpb.Detail(kvpb.Reason_REASON_TOO_LARGE, "%s", message)
	}
	d := kvpb.Detail(kvpb.Reason_REASON_INVALID_ARGUMENT, "%s", message)
	d.WrongType = why == collection.WrongType
	return d
}
