package commands

import (
	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/internal/redislimit"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/redis/wire"
	"github.com/miruvor/miruvor/shard/collection"
)

// stringOp plans a command that is one op on a string. Until all shards know such ops, the router reads the whole
// string and runs the op itself (C33, C38).
func (p *Planner) stringOp(key []byte, op collection.Op) Reply {
	needed := level.Large
	if op.NeedsBitmaps() {
		needed = level.Bitmaps
	}
	switch {
	case p.Caller.ShardsHave(needed), p.Caller == nil && needed == level.Bitmaps:
		return p.op(key, op)
	case op.Code == collection.SetRange:
		return p.exceed(redislimit.Level.Errorf("%s: %s", errStringTooBig, needsBitmaps))
	case !op.EditsText(collection.String):
		return p.exceed(redislimit.Level.Errorf("%s: %s", errBitOffset, needsBitmaps))
	case op.Code.Writes():
		return p.compose([][]byte{key}, [][]byte{key}, func(k *composer) (collection.Value, error) { return k.run(key, op) })
	}
	p.get(key)
	p.Requests[len(p.Requests)-1].Extract = collection.AppendOp(nil, &op)
	return onSuccess(func(w *wire.Writer, responses []*kvpb.Response) {
		got := responses[0].GetGet()
		if got.GetIsReply() {
			writeReply(w, got.Value)
			return
		}
		result, _ := collection.Run(&op, collection.Stored{Exists: got.GetFound(), Body: got.GetValue()}) // only reading a node can fail
		writeReply(w, result.Reply)
	})
}

// ReadsPart reports whether the request serves a command that reads a part of a string, such as GETBIT.
func (req *KeyRequest) ReadsPart() bool {
	return req.Extract != nil || collection.CodeOf(req.Request.GetGet().GetOp()).OnString()
}
