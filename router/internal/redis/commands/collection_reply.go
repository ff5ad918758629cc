package commands

import (
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/redis/wire"
	"github.com/miruvor/miruvor/shard/collection"
	"github.com/miruvor/miruvor/shard/write"
)

// replyOp sends the client the result of an op, or of a command built from several ops. It translates the encoded
// result straight to the Redis protocol, one value at a time.
func replyOp(w *wire.Writer, responses []*kvpb.Response) {
	r, d := write.ReplyOf(responses[0])
	if d != nil {
		w.Refuse(ErrorOf(d))
		return
	}
	writeReply(w, r)
}

// writeReply writes the whole result of an op.
func writeReply(w *wire.Writer, r collection.Reply) {
	if err := r.Err(); err != nil {
		w.Refuse(err)
		return
	}
	writeNextValue(w, r)
}

// onEncoded returns a function that writes a command's reply to the client. If the command has failed, that function
// writes the error. Otherwise it calls "then" with the command's result, which is still encoded.
func onEncoded(then func(w *wire.Writer, r collection.Reply)) Reply {
	return func(w *wire.Writer, responses []*kvpb.Response) {
		r, d := write.ReplyOf(responses[0])
		if d != nil {
			w.Refuse(ErrorOf(d))
			return
		}
		if err := r.Err(); err != nil {
			w.Refuse(err)
			return
		}
		then(w, r)
	}
}

// onOp returns a Reply that decodes an op's result and passes it to the callback. Errors go straight to the client.
// Use it only for results with few values: decoded values take many times their encoded size, and count towards no
// memory limit.
func onOp(then func(w *wire.Writer, v collection.Value)) Reply {
	return onEncoded(func(w *wire.Writer, r collection.Reply) { then(w, r.Decode()) })
}

func writeValue(w *wire.Writer, v collection.Value) { writeNextValue(w, encodeValue(v)) }

func encodeValue(v collection.Value) collection.Reply {
	var b collection.Builder
	b.Value(v)
	return b.Reply()
}

// writeNextValue writes the first value in the encoded reply r to the client, including any nested values. It returns
// the part of r that follows this value.
func writeNextValue(w *wire.Writer, r collection.Reply) collection.Reply {
	v, rest := r.Next()
	switch v.Kind {
	case collection.KindNull:
		w.Null()
	case collection.KindNullArray:
		w.NullArray()
	case collection.KindInt:
		w.Int(v.Int)
	case collection.KindDouble:
		writeScore(w, v.Float)
	case collection.KindBulk:
		w.Bulk(v.Bytes)
	case collection.KindStatus:
		w.Simple(string(v.Bytes))
	case collection.KindError:
		w.Fail(string(v.Bytes))
	default:
		return writeAggregate(w, v, rest)
	}
	return rest
}

func writeAggregate(w *wire.Writer, v collection.Value, items collection.Reply) collection.Reply {
	switch {
	case v.Kind == collection.KindPairs && w.Proto >= 3:
		return writePairs(w, v.Len/2, items)
	case v.Kind == collection.KindMap:
		w.Dict(v.Len / 2)
	case v.Kind == collection.KindSet:
		w.Set(v.Len)
	default:
		w.Array(v.Len)
	}
	for range v.Len {
		items = writeNextValue(w, items)
	}
	return items
}

// writePairs writes the next 2*n items as an array of n pairs. It returns the items that it has not written.
func writePairs(w *wire.Writer, n int, items collection.Reply) collection.Reply {
	w.Array(n)
	for range n {
		w.Array(2)
		items = writeNextValue(w, writeNextValue(w, items))
	}
	return items
}

func writeScore(w *wire.Writer, f float64) {
	var space [32]byte
	w.Double(collection.AppendScore(space[:0], f))
}

// These are the replies null and OK, for commands whose result the router computes itself.
var (
	nullValue = collection.Value{Kind: collection.KindNull}
	okValue   = collection.Value{Kind: collection.KindStatus, Bytes: []byte("OK")}
)

func intValue(n int64) collection.Value { return collection.Value{Kind: collection.KindInt, Int: n} }

func bulkValue(b []byte) collection.Value {
	return collection.Value{Kind: collection.KindBulk, Bytes: b}
}

func doubleValue(f float64) collection.Value {
	return collection.Value{Kind: collection.KindDouble, Float: f}
}

func listValue(kind collection.Kind, items ...collection.Value) collection.Value {
	return collection.Value{Kind: kind, Len: len(items), Items: items}
}
