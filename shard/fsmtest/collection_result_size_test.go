package fsmtest_test

import (
	"slices"
	"sort"
	"testing"
	"time"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/collection"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/fsmtest"
	"github.com/miruvor/miruvor/shard/write"
)

// C12. The keys are absent, which gives the shortest replies.
func TestARouterForeseesOnlyResultsThatAShardWouldNotKeep(t *testing.T) {
	key := []byte("k")
	encode := func(code collection.Code, args int) []byte {
		return collection.AppendOp(nil, &collection.Op{Code: code, Ints: []int64{1000}, Args: slices.Repeat([][]byte{key}, args)})
	}
	forms := map[string]func(args int) *kvpb.Request{}
	for _, code := range []collection.Code{collection.HExpire, collection.HPersist} {
		forms[code.String()] = func(args int) *kvpb.Request { return write.OpWrite(key, encode(code, args), 0) }
	}
	for _, code := range []collection.Code{collection.HMGet, collection.HPTTL, collection.HPExpiresAt, collection.SMIsMember, collection.ZMScore} {
		forms[code.String()] = func(args int) *kvpb.Request {
			ops := []*kvpb.TxnOp{write.ToTxn(write.OpWrite(key, encode(collection.HDel, 1), 0)), write.ToTxn(write.OpRead(key, encode(code, args)))}
			return &kvpb.Request{Call: &kvpb.Request_Txn{Txn: &kvpb.TxnRequest{ThenOps: ops, NonAtomic: true}}}
		}
	}
	for name, form := range forms {
		discards := func(args int) bool {
			r := form(args)
			r.Session = &kvpb.Session{Client: 1, Sequence: 1, FirstSentMs: uint64(time.Now().UnixMilli())}
			return fsmtest.NewStore(fsmtest.Options{}).Do(r).GetError().GetResultNotKept()
		}
		first := sort.Search(2*command.MaxOutcome, func(n int) bool { return write.ResultCannotBeKept(form(n + 1)) }) + 1
		const slack = 100 // for the bytes of an outcome beside its replies
		if !discards(first) || discards(first-slack) {
			t.Errorf("%s: the router foresees a refusal from %d arguments, and the shard has another limit", name, first)
		}
	}
}
