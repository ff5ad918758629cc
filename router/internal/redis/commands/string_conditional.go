package commands

import (
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/redis/wire"
	shardcmd "github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/write"
)

// conditionalCommands returns the commands that delete a key depending on its value. DELEX is from Redis, and DELIFEQ
// from Valkey.
func conditionalCommands() []Row {
	return []Row{
		{
			Name: "delifeq", Arity: 3, Flags: "write fast", Keys: OneKey, Categories: "string", Group: "string", Since: "9.0.0",
			Complexity: "O(1)", Summary: "Delete a key if it has a value", Plan: planDelIfEq,
		},
		{
			Name: "delex", Arity: -2, Flags: "write fast", Keys: OneKey, Categories: "string", Group: "string", Since: "8.4.0",
			Complexity: "O(1)", Summary: "Delete a key if it has, or does not have, a value", Plan: planDelEx,
		},
	}
}

func planDelIfEq(p *Planner, args [][]byte) Reply {
	p.write(&write.Write{Op: shardcmd.Delete, Key: args[1], Condition: equal(args[len(args)-1])})
	return replyDeleted
}

func planDelEx(p *Planner, args [][]byte) Reply {
	switch {
	case len(args) == 2:
		return planDelete(p, args)
	case len(args) != 4:
		return Fails(ErrArity(p.Name))
	case wire.Lower(args[2]) == "ifeq":
		return planDelIfEq(p, args)
	case wire.Lower(args[2]) == "ifne":
		return p.writeUnless(&write.Write{Op: shardcmd.Delete, Key: args[1]}, equal(args[3]), replyDeleted)
	}
	return Fails("ERR Invalid condition. Use IFEQ or IFNE")
}

var replyDeleted = onSuccess(func(w *wire.Writer, responses []*kvpb.Response) {
	result := write.ResultOf(responses[0])
	w.Truth(result.Applied && result.Existed)
})

func equal(value []byte) *kvpb.Condition {
	return &kvpb.Condition{Is: &kvpb.Condition_Value{Value: value}}
}

// writeUnless plans a write that happens unless the key holds the given value. Writes have no "not equal" condition,
// so the write is planned as the else branch of a Txn that compares the value.
func (p *Planner) writeUnless(change *write.Write, value *kvpb.Condition, r Reply) Reply {
	p.write(change)
	p.admitValue(value.GetValue())
	req := &p.Requests[0]
	if req.Known != nil {
		return r
	}
	*req = TxnRequest(req.Key, &kvpb.TxnRequest{
		Compare: []*kvpb.Compare{{Key: req.Key, Condition: value}}, ElseOps: []*kvpb.TxnOp{write.ToTxn(req.Request)}, NonAtomic: true,
	})
	req.Write = true
	skipped := write.Result{Op: change.Op, Existed: true, Previous: &kvpb.Record{Value: value.GetValue()}}
	return func(w *wire.Writer, responses []*kvpb.Response) {
		switch result := responses[0].GetTxn(); {
		case result == nil: // the response is an error, and is passed on unchanged
		case result.Succeeded:
			responses[0] = skipped.Response()
		default:
			responses[0] = write.FromTxn(result.Answers[0])
		}
		r(w, responses)
	}
}
