package resp

import (
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/redis/commands"
	"github.com/miruvor/miruvor/router/internal/redis/execute"
	"github.com/miruvor/miruvor/shard/collection"
	shardcmd "github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/write"
)

// This file runs a command again that a store has refused for a long string (C44). Only the refusal tells the router that
// a string is long, so short ones cost nothing extra. The command runs when its reply is due. No later command on its
// key has taken effect by then, because writes that were merged behind it form an atomic batch.

// request returns the request of one command, which its slot may have merged with others.
func (r ref) request() *kvpb.Request {
	switch s := r.slot; {
	case s.merged != nil:
		return new(write.Of(s.merged.Writes[r.nth])).Request()
	case s.reads != nil:
		return &kvpb.Request{Call: &kvpb.Request_Get{Get: s.reads.ThenOps[r.nth].GetGet()}}
	}
	return r.slot.Request
}

func (r ref) metLongString(response *kvpb.Response) bool {
	mayHave := response.GetError() != nil || response.GetGet().GetType() == kvpb.ValueType_VALUE_TYPE_BITMAP || response.GetTxn() != nil
	return mayHave && r.slot.job == nil && commands.MetLongString(r.request(), response)
}

// runLong replaces the responses of a command that has met a long string. If it returns true, the caller must call
// endLong after the reply.
func (b *batch) runLong(refs []ref, responses []*kvpb.Response) bool {
	var met []int
	for i, r := range refs {
		if r.metLongString(responses[i]) {
			met = append(met, i)
		}
	}
	if met == nil {
		return false
	}
	b.flush()
	b.waited = true
	bytes, first := 0, refs[met[0]].slot
	for _, i := range met {
		length := b.lengthOf(refs[i])
		if length > collection.MaxLongString && refs[i].slot.onlyReads() && !refs[i].slot.Ops {
			return false // the store's refusal stands
		}
		bytes += min(length, collection.MaxLongString)
	}
	if first.Write || first.group != nil {
		bytes *= longJobFactor
	}
	switch {
	case !b.ticket.take(b.client.Context, max(bytes, commands.MaxValueBytes)):
		responses[met[0]] = noMemory
		return false
	case first.group != nil:
		b.readTogether(refs, responses)
	default:
		// A key that MGET names twice has one slot, which holds the memory of only one response.
		again := map[ref]*kvpb.Response{}
		for _, i := range met {
			r := refs[i]
			if again[r] == nil {
				r.slot.readsAlone = true
				again[r] = b.holdInstead(r.slot, b.executor.DoLong(b.client, r.request()))
			}
			responses[i] = again[r]
		}
	}
	return true
}

// lengthOf returns about how much the command will move of its string, or zero if it cannot find out.
func (b *batch) lengthOf(r ref) int {
	if request := r.request(); request.GetGet() == nil && write.Of(request).Op == shardcmd.Append {
		return 2 * commands.MaxValueBytes // its user may lack the right to read
	}
	strLen := write.OpRead(r.slot.Key, collection.AppendOp(nil, &collection.Op{Code: collection.StrLen}))
	reply, _ := write.ReplyOf(b.executor.Do(b.client, execute.Command{Request: execute.Request{Request: strLen}})) // the command will meet an error again
	return int(reply.Decode().Int)
}

// readTogether repeats all reads of an atomic MGET.
func (b *batch) readTogether(refs []ref, responses []*kvpb.Response) {
	txn := &kvpb.TxnRequest{NonAtomic: true}
	for _, s := range refs[0].slot.group.slots {
		if s.Known == nil {
			txn.ThenOps = append(txn.ThenOps, write.ToTxn(s.Request))
		}
	}
	all := b.executor.DoLong(b.client, &kvpb.Request{Call: &kvpb.Request_Txn{Txn: txn}})
	answers, bySlot := all.GetTxn().GetAnswers(), map[*slot]*kvpb.Response{}
	for _, s := range refs[0].slot.group.slots {
		switch {
		case s.Known != nil:
			bySlot[s] = s.Known
		case all.GetError() != nil:
			bySlot[s] = all
		default:
			bySlot[s], answers = b.holdInstead(s, write.FromTxn(answers[0])), answers[1:]
		}
	}
	for i, r := range refs {
		responses[i] = bySlot[r.slot]
	}
}

// endLong frees the memory of a long reply at once, because the batch's next command may need as much.
func (b *batch) endLong(refs []ref) {
	for _, r := range refs {
		if r.slot.held > commands.MaxValueBytes {
			r.slot.release()
		}
	}
	b.ticket.end()
}
