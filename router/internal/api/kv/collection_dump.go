package kv

import (
	"cmp"
	"context"
	"strings"

	"github.com/miruvor/miruvor/internal/redislimit"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/api/calls"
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

var dump = calls.Row[*kvpb.Request]{Action: "dump", Prepare: prepareRead, Cost: calls.CostOf}

// Dump returns one chunk of a collection's elements. It reads the current data, or a cut or snapshot.
func (s *Service) Dump(ctx context.Context, r *kvpb.DumpRequest) (*kvpb.DumpResponse, error) {
	if len(r.Stretches) > collection.MaxStretches {
		return nil, kvpb.Errorf(kvpb.Reason_REASON_INVALID_ARGUMENT, "a dump takes at most %d stretches", collection.MaxStretches)
	}
	op := collection.DumpOp(r.Offset, r.Stretches...)
	read := write.OpRead(r.Key, collection.AppendOp(nil, &op))
	read.GetGet().Stale, read.GetGet().NoTouch = r.Stale, r.NoTouch
	call, d := dump.Admit(ctx, s.calls, read)
	if d != nil {
		return nil, kvpb.Error(d)
	}
	var response *kvpb.Response
	var err error
	if len(r.CutToken) > 0 {
		response, err = s.getAtCut(call, r.CutToken, read.GetGet())
	} else {
		response, err = s.calls.Await(call.Context, read)
	}
	if err != nil {
		return nil, err
	}
	return dumpResponse(response)
}

// prepareRead adds the prefix to the key of a get that the router has built. Its response has no key to remove it from.
func prepareRead(c calls.Call, read *kvpb.Request) (d *kvpb.ErrorDetail) {
	get := read.GetGet()
	if get.Key, d = c.Keys.FullKey(get.Key); d != nil {
		return d
	}
	return request.CheckOwn(read)
}

func (s *Service) getAtCut(call calls.Call, token []byte, get *kvpb.GetRequest) (*kvpb.Response, error) {
	if get.Stale != nil {
		return nil, kvpb.Errorf(kvpb.Reason_REASON_INVALID_ARGUMENT, "a dump of a cut cannot be stale: only one store has each shard's part")
	}
	var c *cut.Cut
	var d *kvpb.ErrorDetail
	if cut.IsSnapshot(token) {
		c, d = s.openSnapshotAt(call, token, [][]byte{get.Key})
	} else {
		c, d = s.parseCut(token)
	}
	if d != nil {
		return nil, kvpb.Error(d)
	}
	pin := c.PinOf(get.Key)
	return s.readPin(call.Context, c, pin, c.Get(pin, get))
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
