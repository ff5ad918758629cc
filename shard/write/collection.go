package write

import (
	"errors"
	"fmt"
	"strings"

	"github.com/miruvor/miruvor/internal/redislimit"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/collection"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/effect"
)

// Requests carry an op on a collection, such as HSET, as opaque bytes. An op that writes is wrapped in a
// kvpb.GenericWrite, and a read-only op in a kvpb.GetRequest. Routing, permissions, locks, batches and transactions
// can thus treat ops like any other write or get.

// OpRead returns the request for an encoded op that only reads.
func OpRead(key, op []byte) *kvpb.Request {
	return &kvpb.Request{Call: &kvpb.Request_Get{Get: &kvpb.GetRequest{Key: key, Op: op}}}
}

// OpWrite builds the request for an op that writes to a collection, such as HSET.
//
// A caller that has computed the op's reply in advance passes that reply's checksum; other callers pass zero. Given a
// checksum, the shard leaves the reply out of its response. It refuses the op if the actual reply does not match
// (C15).
func OpWrite(key, op []byte, checksum uint64) *kvpb.Request {
	generic := &kvpb.GenericWrite{Op: uint32(command.Collection), Key: key, Value: op, Number: int64(checksum)}
	return &kvpb.Request{Call: &kvpb.Request_Generic{Generic: generic}}
}

// ReplyOf extracts the Redis reply of an op from the response to OpRead or OpWrite. It returns an error if the
// request itself has failed. A Redis error from the op, such as WRONGTYPE, is returned as a normal reply.
func ReplyOf(r *kvpb.Response) (collection.Reply, *kvpb.ErrorDetail) {
	switch is := r.GetAnswer().(type) {
	case *kvpb.Response_Error:
		return nil, is.Error
	case *kvpb.Response_Generic:
		return is.Generic.GetText(), nil
	case *kvpb.Response_Get:
		return is.Get.GetValue(), nil
	case *kvpb.Response_PinGet:
		return is.PinGet.GetValue(), nil
	}
	return nil, invalid("the response is not that of an op")
}

// WrongType returns the error for a string operation on a key that holds a collection (C23).
func WrongType() *kvpb.ErrorDetail {
	d := invalid("the key holds a collection, which has no value: use the Redis commands of its type, or Dump")
	d.WrongType = true
	return d
}

// NoValue returns the error for a request that needs the value of a collection. Redis clients see a bitmap as a string,
// so its error is that of a limit (C39).
func NoValue(of kvpb.ValueType) *kvpb.ErrorDetail {
	if of != kvpb.ValueType_VALUE_TYPE_BITMAP {
		return WrongType()
	}
	d := redislimit.Value.Detail(
		"the value has more than %d bytes, the limit for a string that is written or read whole over gRPC or HTTP: "+
			"read it in parts with Dump, or use the Redis protocol, which reads up to %d bytes", command.MaxValue, collection.MaxLongString)
	d.WrongType = true
	return d
}

// ScanMetCollection returns the error for a scan that expects only strings, but finds a collection. Without this
// error, the client would mistake the collection for an empty string. Scans that set with_types or keys_only do not
// get the error (C23).
func ScanMetCollection(key []byte, t collection.Type) *kvpb.ErrorDetail {
	d := WrongType()
	holds := fmt.Sprintf("a %v and so has no value", t)
	if t == collection.Bitmap {
		holds = "a string of over 4 MiB, which only a get reads"
	}
	d.Message = fmt.Sprintf("the scan has reached the key %.64q, which holds %s: "+
		"scan with with_types and check each record's type, or with keys_only", key, holds)
	return d
}

// ResultNotKept returns the error for a collection write that would produce too large a result. A shard stores each
// result in order to answer retries, and therefore limits its size (C12).
func ResultNotKept() *kvpb.ErrorDetail {
	d := redislimit.Reply.Detail(
		"the result of a write to a collection is too large to keep for a retry; nothing was written: ask for fewer elements at once")
	d.ResultNotKept = true
	return d
}

// CheckGet refuses a get with a bad key or a bad op.
func CheckGet(get *kvpb.GetRequest) *kvpb.ErrorDetail {
	if err := command.CheckKey(get.GetKey()); err != nil || len(get.Op) == 0 {
		return Refusal(err)
	}
	if collection.CodeOf(get.Op).Writes() {
		return invalid("the op of a get must not write")
	}
	return checkOp(get.Op)
}

func checkOp(encoded []byte) *kvpb.ErrorDetail {
	_, err := collection.ParseOp(encoded)
	why, refused := errors.AsType[*collection.Refusal](err)
	if !refused {
		return Refusal(err)
	}
	// Strip "ERR ", because the router adds that prefix when it answers a Redis client.
	text := strings.TrimPrefix(why.Text, "ERR ")
	return Refusal(redislimit.Of(err).Wrap(errors.New(text)))
}

// ReadOf converts a get request to the command that a shard executes.
func ReadOf(get *kvpb.GetRequest) (c command.Command) {
	w := ofGet(get)
	w.fill(&c)
	return c
}

func ofGet(get *kvpb.GetRequest) Write {
	if len(get.Op) > 0 {
		return Write{Op: command.CollectionRead, Key: get.Key, Value: get.Op}
	}
	w := Write{Op: command.Read, Key: get.Key, ReturnPrevious: !get.OmitValue}
	switch {
	case get.WithHead:
		w.heads = command.ReturnHeads
	case get.WithTypes:
		w.heads = command.OmitHeads
	}
	return w
}

// AnswerGet builds the response to a get from the outcome of its command. The remaining TTL in the response is
// computed from nowMs.
func AnswerGet(c *command.Command, out *effect.Outcome, nowMs uint64) *kvpb.Response {
	if out.Refusal != 0 {
		return kvpb.ErrorResponse(explain(out.Refusal, 0))
	}
	got := ReadResponse(out, nowMs)
	if !shapeGet(c, got) {
		return kvpb.ErrorResponse(NoValue(got.Type))
	}
	return &kvpb.Response{Answer: &kvpb.Response_Get{Get: got}}
}

// getAnswer builds the answer to a get within a transaction. If the get asks for a string's value but finds a
// collection, the answer is a wrong-type error.
func getAnswer(c *command.Command, got *kvpb.GetResponse) *kvpb.TxnAnswer {
	if !shapeGet(c, got) {
		return &kvpb.TxnAnswer{Is: &kvpb.TxnAnswer_Error{Error: NoValue(got.Type)}}
	}
	return &kvpb.TxnAnswer{Is: &kvpb.TxnAnswer_Get{Get: got}}
}

// shapeGet handles a get that has found a collection instead of a string. It removes the collection's internal record
// from the response, unless c.Heads asks for that record. It returns false if the get needs a string, and so must
// fail with a wrong-type error.
func shapeGet(c *command.Command, got *kvpb.GetResponse) bool {
	got.IsReply = c.Kind == command.CollectionRead
	if got.IsReply || got.Type == kvpb.ValueType_VALUE_TYPE_STRING || c.Heads == command.ReturnHeads {
		return true
	}
	got.Value, got.Length = nil, 0
	return !c.ReturnPrevious || c.Heads == command.OmitHeads
}

// PieceMessage converts consecutive elements of a collection to a protobuf message. The elements' bytes are not
// copied.
func PieceMessage(p *collection.Piece) *kvpb.Piece {
	m := &kvpb.Piece{Type: kvpb.ValueType(p.Type), Offset: p.Offset, Last: p.Last, Elements: make([]*kvpb.Element, len(p.Elements))}
	for i, words := range p.Elements {
		m.Elements[i] = &kvpb.Element{Words: words}
	}
	return m
}

// PieceOf converts a protobuf message to a collection.Piece. It does not validate the message. If the collection's type
// is unknown, Piece.Type stays zero, which makes the Piece invalid.
func PieceOf(m *kvpb.Piece) collection.Piece {
	p := collection.Piece{Offset: m.GetOffset(), Last: m.GetLast(), Elements: make([]collection.Element, len(m.GetElements()))}
	if _, known := kvpb.ValueType_name[int32(m.GetType())]; known {
		p.Type = collection.Type(m.GetType())
	}
	for i, e := range m.GetElements() {
		p.Elements[i] = e.GetWords()
	}
	return p
}
