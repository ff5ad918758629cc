package commands

import (
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/redis/wire"
	"github.com/miruvor/miruvor/shard/collection"
	shardcmd "github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/write"
)

func planStrLen(p *Planner, args [][]byte) Reply {
	return p.op(args[1], collection.Op{Code: collection.StrLen})
}

// onString returns a Reply that calls r only if the read has succeeded. If the key holds a collection, the Reply
// writes WRONGTYPE instead. Use it for a get with OmitValue, for which the store does not check the key's type.
func onString(r Reply) Reply {
	return onSuccess(func(w *wire.Writer, responses []*kvpb.Response) {
		if collection.Type(responses[0].GetGet().GetType()).InRedis() != collection.String {
			w.Fail(errWrongType)
			return
		}
		r(w, responses)
	})
}

func planAppend(p *Planner, args [][]byte) Reply {
	p.write(&write.Write{Op: shardcmd.Append, Key: args[1], Value: args[2]})
	return replyNewLength
}

// replyNewLength replies with the string's new length after a command such as SETRANGE.
var replyNewLength = onReason(kvpb.Reason_REASON_TOO_LARGE, errStringTooBig+": a string has at most 512 MiB", replyNumber)

func planSetRange(p *Planner, args [][]byte) Reply {
	offset, ok := wire.ParseInt(args[2])
	op := func() collection.Op {
		return collection.Op{Code: collection.SetRange, Ints: []int64{offset}, Args: args[3:]}
	}
	switch {
	case !ok:
		return Fails(ErrNotInteger)
	case offset < 0:
		return Fails(errOffset)
	case len(args[3]) == 0:
		// SETRANGE with an empty value changes nothing, however large the offset is. Reply with the string's length.
		return planStrLen(p, args)
	case offset > redisValueBytes-int64(len(args[3])):
		return Fails(errStringTooBig)
	case len(args[3]) <= MaxValueBytes && offset > MaxValueBytes-int64(len(args[3])):
		return p.op(args[1], op())
	}
	p.write(&write.Write{Op: shardcmd.SetRange, Key: args[1], Number: offset, Value: args[3]})
	return p.editAtOffset(args[1], op, replyNewLength)
}

func planGetRange(p *Planner, args [][]byte) Reply {
	start, ok1 := wire.ParseInt(args[2])
	end, ok2 := wire.ParseInt(args[3])
	if !ok1 || !ok2 {
		return Fails(ErrNotInteger)
	}
	return p.op(args[1], collection.Op{Code: collection.GetRange, Ints: []int64{start, end}})
}

// ReadsPart reports whether the request serves a command that reads a part of a string, such as GETBIT.
func (req *KeyRequest) ReadsPart() bool {
	return collection.CodeOf(req.Request.GetGet().GetOp()).OnString()
}
