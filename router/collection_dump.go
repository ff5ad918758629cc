package router

import (
	"cmp"
	"context"
	"strings"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/collection"
	"github.com/miruvor/miruvor/shard/request"
	"github.com/miruvor/miruvor/shard/write"
)

// Dump and Load are the only public calls on the elements of a collection (C22). Each is one op, so
// it has the rights, quotas and retries of a get or a write. Clients never see the encoding of an op.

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
		return nil, refusalOfOp(collection.TooLarge, v.Bytes)
	default:
		piece, err := collection.ParsePiece(v.Bytes)
		if err != nil {
			return nil, kvpb.Errorf(kvpb.Reason_REASON_UNIMPLEMENTED, "this router cannot read the store's piece (%v): upgrade it", err)
		}
		dumped.Piece = write.PieceMessage(&piece)
		return dumped, nil
	}
}

// Load stores one piece of a collection, and its expiry in the same step.
func (s *server) Load(ctx context.Context, r *kvpb.LoadRequest) (*kvpb.LoadResponse, error) {
	piece := write.PieceOf(r.Piece)
	if !piece.Type.IsCollection() {
		return nil, kvpb.Errorf(kvpb.Reason_REASON_INVALID_ARGUMENT, "the piece is missing, or its type is no collection: pass it as Dump returned it")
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
	if d := s.admitOwn(ctx, call); d != nil {
		return nil, kvpb.Error(d)
	}
	response, err := s.await(ctx, call)
	if err != nil {
		return nil, err
	}
	return loadResponse(response.GetTxn())
}

func loadResponse(got *kvpb.TxnResponse) (*kvpb.LoadResponse, error) {
	if got.Applied {
		last := got.Answers[len(got.Answers)-1]
		return &kvpb.LoadResponse{Applied: true, Version: write.ResultOf(last.GetWrite()).Version}, nil
	}
	if d := got.Answers[got.FailedOp].GetError(); d != nil {
		return nil, kvpb.Error(d)
	}
	if got.FailedOp > 0 {
		return nil, kvpb.Errorf(kvpb.Reason_REASON_INVALID_ARGUMENT, "the collection has no elements, so it cannot have an expiry")
	}
	if result := got.Answers[0].GetWrite().GetGeneric(); result.GetNumber() != 0 {
		return nil, refusalOfOp(collection.Reason(result.Number), collection.Reply(result.Text).Decode().Bytes)
	}
	return &kvpb.LoadResponse{}, nil // the condition did not hold
}

// refusalOfOp converts an error reply, whose first word is for Redis clients.
func refusalOfOp(why collection.Reason, text []byte) error {
	_, message, _ := strings.Cut(string(text), " ")
	if why == collection.TooLarge {
		return kvpb.Errorf(kvpb.Reason_REASON_TOO_LARGE, "%s", message)
	}
	d := kvpb.Detail(kvpb.Reason_REASON_INVALID_ARGUMENT, "%s", message)
	d.WrongType = why == collection.WrongType
	return kvpb.Error(d)
}
