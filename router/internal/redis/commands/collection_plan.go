package commands

import (
	"errors"
	"math/rand/v2"

	"github.com/miruvor/miruvor/internal/redislimit"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/collection"
	shardcmd "github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/write"
)

// planOp plans a command that is a single op. The arguments after the key are passed to the op unchanged.
func planOp(code collection.Code) planFunc {
	return func(p *Planner, args [][]byte) Reply {
		return p.op(args[1], collection.Op{Code: code, Args: args[2:]})
	}
}

// The method "op" plans a command that consists of a single op on one key. The returned Reply sends the op's result
// to the client unchanged. A caller that must convert the result ignores this Reply, and uses onOp instead.
func (p *Planner) op(key []byte, op collection.Op) Reply {
	op.Seed = uint64(p.Seed)
	req, err := opRequest(p.Database, key, &op)
	if err != nil {
		p.Refusal, p.OverLimit = err, isLimit(err)
		return Refuses(err)
	}
	if checksConsumer(p.Caller, &op) {
		return p.composeOp(key, op)
	}
	p.Requests = append(p.Requests, req)
	return replyOp
}

// opRequest validates an op, and encodes it as a request. It leaves the op's time unset, for the shard to fill in. If
// routers set the time, the entries of one Redis stream would get timestamps from different clocks.
func opRequest(db *Database, key []byte, op *collection.Op) (req KeyRequest, err error) {
	if err := op.Validate(); err != nil {
		return req, err
	}
	if op.Seed == 0 {
		op.Seed = uint64(rand.Uint32())
	}
	full, encoded := db.Key(key), collection.AppendOp(nil, op)
	req = KeyRequest{Key: full, Ops: true, Write: op.Code.Writes(), Bytes: len(full) + len(encoded)}
	if req.Write {
		req.Request = write.OpWrite(full, encoded, 0)
		req.HasPrevious = op.Code.Reads()
	} else {
		req.Request = write.OpRead(full, encoded)
	}
	if !db.Invalid(key) {
		req.MayExceed = op.MayExceedLimits()
		return req, nil
	}
	result, err := collection.Run(op, collection.Stored{})
	if err != nil || result.Effect != collection.Unchanged {
		return req, db.errInvalid(key)
	}
	req.Known = replyResponse(result.Reply)
	return req, nil
}

// isLimit reports whether opRequest has refused an op for exceeding one of Miruvor's limits.
func isLimit(err error) bool { return redislimit.Of(err) != "" || errors.Is(err, errReservedKey) }

// replyResponse builds a kvpb.Response for an op that the router has answered without asking a store. The response
// looks as if a store had run the op and changed nothing.
func replyResponse(r collection.Reply) *kvpb.Response {
	return &kvpb.Response{Answer: &kvpb.Response_Generic{Generic: &kvpb.GenericResult{Op: uint32(shardcmd.Collection), Text: r}}}
}
