package write

import (
	"errors"
	"fmt"
	"strings"

	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/collection"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/effect"
)

// An op on a collection travels as opaque bytes. An op that writes is sent as a GenericWrite, and a read-only op as a
// get. Routing, rights, locks, batches and transactions therefore need no code for ops.

// OpRead returns the request for an encoded op that only reads.
func OpRead(key, op []byte) *kvpb.Request {
	return &kvpb.Request{Call: &kvpb.Request_Get{Get: &kvpb.GetRequest{Key: key, Op: op}}}
}

// OpWrite returns the request for an encoded op that may write. With a checksum other than zero, the
// op is refused unless its reply has that checksum, and the reply is not returned (C15).
func OpWrite(key, op []byte, checksum uint64) *kvpb.Request {
	generic := &kvpb.GenericWrite{Op: uint32(command.Collection), Key: key, Value: op, Number: int64(checksum)}
	return &kvpb.Request{Call: &kvpb.Request_Generic{Generic: generic}}
}

// ReplyOf returns the reply in the response to OpRead or OpWrite, or why there is none. The op's own
// errors, such as a wrong type, are replies.
func ReplyOf(r *kvpb.Response) (collection.Reply, *kvpb.ErrorDetail) {
	switch is := r.GetAnswer().(type) {
	case *kvpb.Response_Error:
		return nil, is.Error
	case *kvpb.Response_Generic:
		return is.Generic.GetText(), nil
	case *kvpb.Response_Get:
		if is.Get.GetIsReply() {
			return is.Get.Value, nil
		}
	case *kvpb.Response_PinGet:
		if is.PinGet.GetIsReply() {
			return is.PinGet.Value, nil
		}
	}
	return nil, kvpb.Detail(kvpb.Reason_REASON_UNIMPLEMENTED,
		"collections need feature level %d, which the store of this key does not support: upgrade it (miructl cluster level)", level.Collections)
}

// WrongType refuses a request that needs a string, for a key that holds a collection (C23).
func WrongType() *kvpb.ErrorDetail {
	d := invalid("the key holds a collection, which has no value: use the Redis commands of its type, or Dump")
	d.WrongType = true
	return d
}

// ScanMetCollection returns the error for a scan that reaches a collection, if the scan asks for values but not for
// types. The client would otherwise take the collection for an empty string (C23).
func ScanMetCollection(key []byte, t collection.Type) *kvpb.ErrorDetail {
	d := WrongType()
	d.Message = fmt.Sprintf("the scan has reached the key %.64q, which holds a %v and so has no value: "+
		"scan with with_types or keys_only, or upgrade the program that scans", key, t)
	return d
}

// ResultNotKept refuses a write to a collection whose result is too large to store for a retry (C12).
func ResultNotKept() *kvpb.ErrorDetail {
	d := kvpb.Detail(kvpb.Reason_REASON_TOO_LARGE,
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
	text := strings.TrimPrefix(why.Text, "ERR ") // the Redis listener adds this prefix itself
	if why.Reason == collection.TooLarge {
		return Refusal(command.TooLargeError(text))
	}
	return invalid(text)
}

// ReadOf returns the command of a get.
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

// AnswerGet reports the outcome of a command that ReadOf returned, with a TTL that counts from nowMs.
func AnswerGet(c *command.Command, out *effect.Outcome, nowMs uint64) *kvpb.Response {
	if out.Refusal != 0 {
		return kvpb.ErrorResponse(explain(out.Refusal, 0))
	}
	got := ReadResponse(out, nowMs)
	if !shapeGet(c, got) {
		return kvpb.ErrorResponse(WrongType())
	}
	return &kvpb.Response{Answer: &kvpb.Response_Get{Get: got}}
}

// getAnswer turns the result of ReadResponse into the answer to a get within a transaction, with the same checks
// as AnswerGet.
func getAnswer(c *command.Command, got *kvpb.GetResponse) *kvpb.TxnAnswer {
	if !shapeGet(c, got) {
		return &kvpb.TxnAnswer{Is: &kvpb.TxnAnswer_Error{Error: WrongType()}}
	}
	return &kvpb.TxnAnswer{Is: &kvpb.TxnAnswer_Get{Get: got}}
}

// shapeGet removes from a read's response the parts of a collection that the command may not see. It reports false if
// the read must fail instead.
func shapeGet(c *command.Command, got *kvpb.GetResponse) bool {
	got.IsReply = c.Kind == command.CollectionRead
	if got.IsReply || got.Type == kvpb.ValueType_VALUE_TYPE_STRING || c.Heads == command.ReturnHeads {
		return true
	}
	got.Value, got.Length = nil, 0
	return !c.ReturnPrevious || c.Heads == command.OmitHeads
}

// PieceMessage returns a piece of a collection as a message, which shares its memory.
func PieceMessage(p *collection.Piece) *kvpb.Piece {
	m := &kvpb.Piece{Type: kvpb.ValueType(p.Type), Offset: p.Offset, Last: p.Last, Elements: make([]*kvpb.Element, len(p.Elements))}
	for i, words := range p.Elements {
		m.Elements[i] = &kvpb.Element{Words: words}
	}
	return m
}

// PieceOf is the inverse of PieceMessage. An unknown type is mapped to collection.String, which is never valid for a
// piece.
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
