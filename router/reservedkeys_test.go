package router_test

import (
	"strings"
	"testing"

	"github.com/miruvor/miruvor/internal/redistest"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router"
	"github.com/miruvor/miruvor/router/reserved"
	"github.com/miruvor/miruvor/shard/write"
)

func TestStoredScriptsAreHiddenFromClients(t *testing.T) {
	h := open(t, 1, router.Config{RedisAllowFlush: true})
	c := redistest.Dial(t, h.router.RedisAddr())
	sha := strings.Fields(c.Do("script", "load", "return 1"))[1]
	key := reserved.Script(sha)

	put := &kvpb.Request{Call: &kvpb.Request_Put{Put: &kvpb.PutRequest{Key: key}}}
	var errs [5]error
	_, errs[0] = h.kv.Get(t.Context(), &kvpb.GetRequest{Key: key})
	_, errs[1] = h.kv.Put(t.Context(), put.GetPut())
	_, errs[2] = h.kv.BatchGet(t.Context(), &kvpb.BatchGetRequest{Keys: [][]byte{key}})
	_, errs[3] = h.kv.BatchWrite(t.Context(), &kvpb.BatchWriteRequest{Writes: []*kvpb.Write{write.ToBatch(put)}})
	_, errs[4] = h.kv.Txn(t.Context(), &kvpb.TxnRequest{ElseOps: []*kvpb.TxnOp{write.ToTxn(put)}})
	for i, err := range errs {
		if kvpb.DetailOf(err).GetMessage() != reserved.Refusal {
			t.Errorf("call %d: %v", i, err)
		}
	}
	for _, step := range [][2]string{
		{"mset a 1 " + reserved.End + " 1", "+OK\r\n"},
		{"keys *", redistest.Encode("a", reserved.End)},
		{"flushall", "+OK\r\n"},
		{"dbsize", ":0\r\n"},
		{"randomkey", "$-1\r\n"},
		{"script exists " + sha, "*1\r\n:1\r\n"},
		{"script flush", "+OK\r\n"},
		{"script exists " + sha, "*1\r\n:0\r\n"},
	} {
		if got := c.Do(strings.Fields(step[0])...); got != step[1] {
			t.Errorf("%q: %q, want %q", step[0], got, step[1])
		}
	}
}
