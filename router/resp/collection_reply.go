package resp

import (
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/collection"
	"github.com/miruvor/miruvor/shard/write"
)

// replyOp writes the reply of an op or a composed command, without decoding it first.
func replyOp(w *writer, responses []*kvpb.Response) {
	r, d := write.ReplyOf(responses[0])
	if d != nil {
		w.fail(textOf(d))
		return
	}
	w.nextValue(r)
}

// onEncoded returns a reply that writes the error of an op or a composed command, and otherwise calls then.
func onEncoded(then func(w *writer, r collection.Reply)) reply {
	return func(w *writer, responses []*kvpb.Response) {
		r, d := write.ReplyOf(responses[0])
		if d != nil {
			w.fail(textOf(d))
			return
		}
		if v, _ := r.Next(); v.Kind == collection.KindError {
			w.fail(string(v.Bytes))
			return
		}
		then(w, r)
	}
}

// onOp is onEncoded for a reply with few values. Decoded ones take many times their size, uncharged.
func onOp(then func(w *writer, v collection.Value)) reply {
	return onEncoded(func(w *writer, r collection.Reply) { then(w, r.Decode()) })
}

// opValue writes a decoded value.
func (w *writer) opValue(v collection.Value) { w.nextValue(encodeValue(v)) }

func encodeValue(v collection.Value) collection.Reply {
	var b collection.Builder
	b.Value(v)
	return b.Reply()
}

// nextValue writes the first value of r with all its items, and returns the rest.
func (w *writer) nextValue(r collection.Reply) collection.Reply {
	v, rest := r.Next()
	switch v.Kind {
	case collection.KindNull:
		w.null()
	case collection.KindNullArray:
		w.nullArray()
	case collection.KindInt:
		w.int(v.Int)
	case collection.KindDouble:
		w.double(v.Float)
	case collection.KindBulk:
		w.bulk(v.Bytes)
	case collection.KindStatus:
		w.simple(string(v.Bytes))
	case collection.KindError:
		w.fail(string(v.Bytes))
	default:
		return w.aggregate(v, rest)
	}
	return rest
}

func (w *writer) aggregate(v collection.Value, items collection.Reply) collection.Reply {
	switch {
	case v.Kind == collection.KindPairs && w.proto >= 3:
		return w.pairs(v.Len/2, items)
	case v.Kind == collection.KindMap:
		w.dict(v.Len / 2)
	case v.Kind == collection.KindSet:
		w.set(v.Len)
	default:
		w.array(v.Len)
	}
	for range v.Len {
		items = w.nextValue(items)
	}
	return items
}

// pairs writes an array of n arrays with two items each, and returns the rest.
func (w *writer) pairs(n int, items collection.Reply) collection.Reply {
	w.array(n)
	for range n {
		w.array(2)
		items = w.nextValue(w.nextValue(items))
	}
	return items
}

func (w *writer) double(f float64) {
	var space [32]byte
	text := collection.AppendScore(space[:0], f)
	if w.proto < 3 {
		w.bulk(text)
		return
	}
	w.line(',', string(text))
}

// Values for composed commands.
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
