package layout

import (
	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/keyspace"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/write"
)

// ExcessOfBranches returns nil unless a spreading could make an answered transaction exceed [ElseReads].
//
// A shard sends the results of both branches in one response, because another shard's comparison may choose between them.
// If they do not fit, it leaves out those of the else branch.
func ExcessOfBranches(txn *kvpb.TxnRequest, got *kvpb.TxnResponse, shardOf func(key []byte) ident.ShardID) *Excess {
	if got.GetSucceeded() || len(txn.GetElseOps()) == 0 || got.SizeVT() <= ElseReads.Allowed || !keyspace.InOneShard(write.TxnKey(txn)) {
		return nil
	}
	shardIfSpread := func(key []byte) ident.ShardID { return shardOf(keyspace.InOtherLayout(key)) }
	read := map[ident.ShardID]int{}
	for key := range write.TxnKeys(txn) {
		read[shardIfSpread(key)] = 0
	}
	answers := got.Answers
	for _, op := range txn.ElseOps {
		if len(answers) == 0 || (txn.Quiet && op.GetGet() == nil) {
			continue
		}
		read[shardIfSpread(keyOf(op))] += answers[0].SizeVT()
		answers = answers[1:]
	}
	for _, op := range txn.ThenOps {
		returnsValue := op.GetGet() != nil || write.Of(op.GetWrite()).ReturnPrevious
		if size := read[shardIfSpread(keyOf(op))]; returnsValue && size > ElseReads.Allowed && len(read) > 1 {
			return &Excess{keyOf(op), ElseReads, size}
		}
	}
	return nil
}

func keyOf(op *kvpb.TxnOp) []byte {
	if get := op.GetGet(); get != nil {
		return get.Key
	}
	return write.Of(op.GetWrite()).Key
}
