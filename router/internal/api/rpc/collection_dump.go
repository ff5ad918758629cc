package rpc

import (
	"cmp"
	"context"
	"strings"

	"github.com/miruvor/miruvor/internal/redislimit"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/api/calls"
	"github.com/miruvor/miruvor/router/internal/tenant/guard"
	"github.com/miruvor/miruvor/router/routing/cut"
	"github.com/miruvor/miruvor/shard/collection"
	"github.com/miruvor/miruvor/shard/request"
	"github.com/miruvor/miruvor/shard/write"
)

// gRPC clients read a collection with Dump, and write it with Load (C22). Each call carries a piece, which is a list
// of consecutive elements, so clients need not know the internal encodings. Each call runs as one op, with the same
// permissions, quotas and retries as a get or a write.
//
// Small collections can be handled in bulk. Scans and BatchGet can return their elements, and BatchLoad writes many
// pieces in one call (collection_load.go).

// Dump returns one chunk of a collection's elements. It reads the current data, or a cut or snapshot.
func (s *service) Dump(ctx context.Context, r *kvpb.DumpRequest) (*kvpb.DumpResponse, error) {
	if len(r.Stretches) > collection.MaxStretches {
		return nil, kvpb.Errorf(kvpb.Reason_REASON_INVALID_ARGUMENT, "a dump takes at most %d stretches", collection.MaxStretches)
	}
	ctx = guard.SelectOwn(ctx, r)
	key, d := fullKey(ctx, "dump", r.Key)
	if d != nil {
		return nil, kvpb.Error(d)
	}
	op := collection.DumpOp(r.Offset, r.Stretches...)
	read := write.OpRead(key, collection.AppendOp(nil, &op))
	read.GetGet().Stale, read.GetGet().NoTouch = r.Stale, r.NoTouch
	if d := s.admitOwn(ctx, read); d != nil {
		return nil, kvpb.Error(d)
	}
	var response *kvpb.Response
	var err error
	if len(r.CutToken) > 0 {
		response, err = s.getAtCut(ctx, r.CutToken, read.GetGet())
	} else {
		response, err = s.calls.Await(ctx, read)
	}
	if err != nil {
		return nil, err
	}
	return dumpResponse(response)
}

// admitOwn validates a request that the router has built for a client's call, and charges it to that client's quotas.
func (s *service) admitOwn(ctx context.Context, r *kvpb.Request) *kvpb.ErrorDetail {
	if d := cmp.Or(request.CheckOwn(r), s.calls.CheckServing()); d != nil {
		return d
	}
	return calls.Charge(ctx, r)
}

func (s *service) getAtCut(ctx context.Context, token []byte, get *kvpb.GetRequest) (*kvpb.Response, error) {
	if get.Stale != nil {
		return nil, kvpb.Errorf(kvpb.Reason_REASON_INVALID_ARGUMENT, "a dump of a cut cannot be stale: only one store has each shard's part")
	}
	var c *cut.Cut
	var d *kvpb.ErrorDetail
	if cut.IsSnapshot(token) {
		c, d = s.openSnapshotAt(ctx, "dump", token, [][]byte{get.Key})
	} else {
		c, d = s.parseCut(token)
	}
	if d != nil {
		return nil, kvpb.Error(d)
	}
	pin := c.PinOf(get.Key)
	return s.readPin(ctx, c, pin, c.Get(pin, get))
}

func dumpResponse(r *kvpb.Response) (*kvpb.DumpResponse, error) {
	reply, d := write.ReplyOf(r)
	if d != nil {
		return nil, kvpb.Error(d)
	}
	got := cmp.Or(r.GetGet(), r.GetPinGet())
	dumped := &kvpb.DumpResponse{Version: got.Version, ExpiryMs: got.ExpiryMs}
	switch refusal := reply.Err(); {
	case !got.Found, collection.ReasonOf(refusal) == collection.Loading:
		return dumped, nil
	case got.Type == kvpb.ValueType_VALUE_TYPE_STRING:
		d := kvpb.Detail(kvpb.Reason_REASON_INVALID_ARGUMENT, "the key holds a string, which has no pieces: use Get")
		d.WrongType = true
		return nil, kvpb.Error(d)
	case refusal != nil:
		return nil, kvpb.Error(refusalOfOp(collection.TooLarge, reply))
	default:
		piece, err := collection.ParsePiece(reply.Decode().Bytes)
		if err != nil {
			return nil, kvpb.Errorf(kvpb.Reason_REASON_UNIMPLEMENTED, "this router cannot read the store's piece (%v): upgrade it", err)
		}
		dumped.Piece = write.PieceMessage(&piece)
		return dumped, nil
	}
}

// refusalOfOp converts the error reply of a collection op. It drops the first word of the text, an error code that
// only Redis clients need.
func refusalOfOp(why collection.Reason, reply collection.Reply) *kvpb.ErrorDetail {
	_, message, _ := strings.Cut(string(reply.Decode().Bytes), " ")
	if why == collection.TooLarge {
		return cmp.Or(redislimit.Of(reply.Err()), redislimit.Other).Detail("%s", message)
	}
	d := kvpb.Detail(kvpb.Reason_REASON_INVALID_ARGUMENT, "%s", message)
	d.WrongType = why == collection.WrongType
	return d
}
