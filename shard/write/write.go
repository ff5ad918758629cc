// Package write represents every write of one key with the same two types, Write and Result. Routers and stores read
// and build kvpb's write messages through it, so they need no code per operation. It also turns requests into log
// commands, and their outcomes into responses. It has no state.
//
// Each operation has exactly one encoding. The seven operations of feature level 1, such as put and delete, have
// their own protobuf messages, which stores of every release accept (messages.go). All later operations use
// kvpb.GenericWrite. A router therefore need not negotiate an encoding with a store, and forwards a client's message
// without copying it.
//
// To add an operation:
//
//  1. Give it a Kind and a row with a name and a new feature level in shard/command/kinds.go.
//  2. Add its case to the function operate in shard/effect/operations.go, or to edit in string.go. If it returns a
//     value, add that to Outcome, Result and SetResult in shard/effect/outcome.go.
//  3. Add an example to router/internal/redis/optimistic/kinds_test.go, which fails until there is one.
//  4. Build its Write in a listener, as planSetBit does in router/internal/redis/commands.
//
// The operation then works alone, in a batch, in a Txn (MULTI) and in scripts. This package does not change.
//
//	to change                                 edit
//	which write or batch is valid; which Txn  check.go; txn.go
//	size limits of keys, values and batches   shard/command/limits.go
//	a response; the text of a refusal         response.go
//	ops on collections; a get of a head       collection.go
//	the command of an etcd                    etcd.go
//	transactions over shards                  txn_steps.go, txn_divide.go, txn_merge.go
//	transactions in pieces                    txn_pieces.go
package write

import (
	"math"

	"google.golang.org/protobuf/proto"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/command"
)

// Write is one operation on one key. Its key and value point into the protobuf message from which it was built.
type Write struct {
	// Op is the kind of write, and defines the meaning of the fields Value and Number. Zero means no write.
	Op             command.Kind
	ReturnPrevious bool
	// "heads" is used only if this Write stands for a get. It says what happens if the key holds a collection. The
	// get can fail, return only the type, or return the collection's root record (its head).
	heads     command.Heads
	When      kvpb.ExpireWhen // for an Expire, the condition on the key's current expiry
	Key       []byte
	Value     []byte
	Number    int64
	Condition *kvpb.Condition
	Expiry    *kvpb.Expiry
	source    any // the protobuf message from which the function Of built this Write
}

// Result is the outcome of a Write that was not refused. Its fields have the same meaning as in effect.Outcome.
//
// Not all fields reach the client. Each response message, such as kvpb.PutResponse, carries only the fields that
// matter for its operation.
type Result struct {
	Op       command.Kind
	Applied  bool
	Existed  bool
	Version  uint64
	ExpiryMs uint64
	Previous *kvpb.Record
	Number   int64
	Text     string
	source   any // the protobuf message from which ResultOf built this Result
}

// CommandOf converts a write request into a command for the Raft log. It does not set Command.Session. It reports false
// for a read, and for an operation, condition or expiry that this build does not know.
func CommandOf(r *kvpb.Request) (c command.Command, ok bool) {
	c, ok = commandOfCall(r)
	c.WriterEpoch, c.FreezeID = r.StandbyEpoch, r.FreezeId
	return c, ok
}

func commandOfCall(r *kvpb.Request) (c command.Command, ok bool) {
	switch call := r.Call.(type) {
	case *kvpb.Request_SetGate:
		return gateCommand(call.SetGate), true
	case *kvpb.Request_SetFreeze:
		return freezeCommand(call.SetFreeze), true
	case *kvpb.Request_SetMode:
		return modeCommand(call.SetMode), true
	case *kvpb.Request_DeletePage:
		page := call.DeletePage
		return command.Command{Kind: command.DeleteRange, Key: page.Start, Value: page.End, Number: int64(page.Limit)}, true
	case *kvpb.Request_Txn:
		return txnCommand(call.Txn)
	case *kvpb.Request_LargeTxn, *kvpb.Request_TxnPrepare, *kvpb.Request_TxnDecide,
		*kvpb.Request_TxnFinish, *kvpb.Request_TxnAbort, *kvpb.Request_TxnForget:
		return stepCommand(r)
	case *kvpb.Request_BatchWrite:
		batch := call.BatchWrite
		c = command.Command{Kind: command.Batch, Atomic: batch.Atomic, Writes: make([]command.Command, len(batch.Writes))}
		for i, item := range batch.Writes {
			w := Of(item)
			if !w.known() {
				return c, false
			}
			w.fill(&c.Writes[i])
		}
		return c, true
	}
	w := Of(r)
	w.fill(&c)
	c.Expiry.IsLease = c.Expiry.Lifetime == command.For && w.Expiry.GetLease()
	return c, w.known()
}

// The method "known" reports whether this build understands the write's operation, condition and expiry. A kind of
// condition or expiry from a later release decodes as empty. Without this check, it would be silently ignored.
func (w *Write) known() bool {
	switch {
	case w.Condition != nil && w.Condition.Is == nil && hasUnknownFields(w.Condition):
		return false
	case w.Expiry != nil && w.Expiry.Is == nil && hasUnknownFields(w.Expiry):
		return false
	}
	return w.Op != 0
}

func hasUnknownFields(m proto.Message) bool { return len(m.ProtoReflect().GetUnknown()) > 0 }

// fill copies the write into c, which must be a zero Command.
func (w *Write) fill(c *command.Command) {
	c.Kind = w.Op
	c.Key = w.Key
	c.Value = w.Value
	c.Number = w.Number
	c.Heads = w.heads
	c.ReturnPrevious, c.When = w.ReturnPrevious, command.When(min(uint32(w.When), math.MaxUint8))
	switch is := w.Condition.GetIs().(type) {
	case *kvpb.Condition_Absent:
		c.Condition.Guard = command.IfAbsent
		c.Condition.OmitValue = w.Condition.OmitValue && w.Op.IsWrite() && !w.ReturnPrevious
	case *kvpb.Condition_Present:
		c.Condition.Guard = command.IfPresent
	case *kvpb.Condition_Version:
		c.Condition = command.Condition{Guard: command.IfVersion, Version: is.Version}
	case *kvpb.Condition_Value:
		c.Condition = command.Condition{Guard: command.IfValue, Value: is.Value}
	}
	switch is := w.Expiry.GetIs().(type) {
	case *kvpb.Expiry_TtlMs:
		c.Expiry = command.Expiry{Lifetime: command.For, Ms: is.TtlMs}
	case *kvpb.Expiry_AtMs:
		c.Expiry = command.Expiry{Lifetime: command.Until, Ms: is.AtMs}
	case *kvpb.Expiry_Keep:
		c.Expiry.Lifetime = command.AsBefore
	}
}
