package resp

import (
	"math/rand/v2"

	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/collection"
	shardcmd "github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/write"
)

// planOp plans a command whose arguments after the key are those of its op.
func planOp(code collection.Code) planFunc {
	return func(p *planner, args [][]byte) reply {
		return p.op(args[1], collection.Op{Code: code, Args: args[2:]})
	}
}

// op plans one op on a key. It returns the usual reply, for which a plan may substitute one of onOp.
func (p *planner) op(key []byte, op collection.Op) reply {
	req, errText := opRequest(key, &op)
	if errText != "" {
		p.refusal = errText
		return fails(errText)
	}
	if checksConsumer(p.caller, &op) {
		return p.composeOp(key, op)
	}
	p.requests = append(p.requests, req)
	return replyOp
}

// opRequest validates and encodes an op. It leaves the time to the shard, so that the clocks of
// different routers do not meet in one stream.
func opRequest(key []byte, op *collection.Op) (req keyRequest, errText string) {
	if err := op.Validate(); err != nil {
		return req, err.Error()
	}
	op.Seed = uint64(rand.Uint32())
	encoded := collection.AppendOp(nil, op)
	req = keyRequest{key: key, ops: true, write: op.Code.Writes(), level: level.Collections, bytes: len(key) + len(encoded)}
	if req.write {
		req.request = write.OpWrite(key, encoded, 0)
		req.hasPrevious = op.Code.Reads()
	} else {
		req.request = write.OpRead(key, encoded)
	}
	if !invalidKey(key) {
		return req, ""
	}
	result, err := collection.Run(op, collection.Stored{})
	if err != nil || result.Effect != collection.Unchanged {
		return req, errInvalidKey(key)
	}
	req.known = replyResponse(result.Reply)
	return req, ""
}

func errInvalidKey(key []byte) string {
	if len(key) == 0 {
		return errEmptyKey
	}
	return errKeyTooLong
}

// replyResponse is the response to an op that has changed nothing.
func replyResponse(r collection.Reply) *kvpb.Response {
	return &kvpb.Response{Answer: &kvpb.Response_Generic{Generic: &kvpb.GenericResult{Op: uint32(shardcmd.Collection), Text: r}}}
}
