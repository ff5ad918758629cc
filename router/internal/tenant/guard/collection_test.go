package guard_test

import (
	"testing"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/collection"
	"github.com/miruvor/miruvor/shard/write"
)

// ops returns an op alone and in a transaction.
func ops(key string, code collection.Code) []*kvpb.Request {
	encoded := collection.AppendOp(nil, &collection.Op{Code: code})
	alone := write.OpRead([]byte(key), encoded)
	if code.Writes() {
		alone = write.OpWrite([]byte(key), encoded, 0)
	}
	return []*kvpb.Request{alone, {Call: &kvpb.Request_Txn{Txn: &kvpb.TxnRequest{ThenOps: []*kvpb.TxnOp{write.ToTxn(alone)}}}}}
}

func TestAnOpNeedsTheRightsOfWhatItDoes(t *testing.T) {
	_, c := enforcing(policy("secret", nil))
	for code, want := range map[collection.Code]struct{ reader, writer kvpb.Reason }{
		collection.HGet:    {allowed, denied},
		collection.Dump:    {allowed, denied},
		collection.HSet:    {denied, allowed},
		collection.Load:    {denied, allowed},
		collection.HIncrBy: {denied, denied},
	} {
		expect(t, c, want.reader, ops("r", code)...)
		expect(t, c, want.writer, ops("w", code)...)
		expect(t, c, allowed, ops("a", code)...)
	}
}
