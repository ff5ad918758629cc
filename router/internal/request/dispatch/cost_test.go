package dispatch_test

import (
	"context"
	"net"
	"sync/atomic"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/internal/work"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/router/internal/protocol"
	"github.com/miruvor/miruvor/router/internal/tenant/guard"
	"github.com/miruvor/miruvor/router/routing/transact"
	"github.com/miruvor/miruvor/shard/collection"
	"github.com/miruvor/miruvor/shard/request"
	"github.com/miruvor/miruvor/shard/write"
)

// client returns the context of a client of an open cluster.
func client(quota *pdpb.Quota) context.Context {
	g := guard.Open()
	g.Enforce(&pdpb.AccessPolicy{Quota: quota})
	return admitted(context.Background(), g.NewCaller(protocol.Redis, &net.TCPAddr{}))
}

func (h *fixture) start(ctx context.Context, r *kvpb.Request, responses chan *kvpb.Response) {
	h.kv.dispatcher.Start(ctx, r, time.Now().Add(20*time.Second), func(r *kvpb.Response) { responses <- r })
}

func search(key string) *kvpb.Request {
	op := collection.Op{Code: collection.LRem, Ints: []int64{0}, Args: [][]byte{[]byte("absent")}}
	return write.OpWrite([]byte(key), collection.AppendOp(nil, &op), 0)
}

func TestWhatStoresReportIsChargedAndHiddenFromClients(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		h := open(t, 3)
		keys := keysOfStores(h, 2)
		overShards := &kvpb.TxnRequest{ThenOps: []*kvpb.TxnOp{write.ToTxn(search(keys[0])), write.ToTxn(search(keys[1]))}}
		batch := &kvpb.BatchWriteRequest{Writes: []*kvpb.Write{write.ToBatch(search("k"))}}
		requests, bytes := &pdpb.Quota{RequestsPerSecond: 1}, &pdpb.Quota{BytesPerSecond: 1000}
		for name, c := range map[string]struct {
			request       *kvpb.Request
			quota         *pdpb.Quota
			work, created uint32
			over          bool
		}{
			"a cheap write":             {search("k"), requests, 0, 0, false},
			"a write":                   {search("k"), requests, 8 << 20, 0, true},
			"a write, a quota of bytes": {search("k"), bytes, 8 << 20, 0, true},
			"created bytes":             {search("k"), bytes, 0, 4 << 20, true},
			"a read":                    {write.OpRead([]byte("k"), collection.AppendOp(nil, &collection.Op{Code: collection.HKeys})), requests, 8 << 20, 0, true},
			"a batch":                   {&kvpb.Request{Call: &kvpb.Request_BatchWrite{BatchWrite: batch}}, requests, 8 << 20, 0, true},
			"a transaction over shards": {&kvpb.Request{Call: &kvpb.Request_Txn{Txn: overShards}}, requests, 8 << 20, 0, true},
		} {
			h.Play(func(_ ident.StoreID, r *kvpb.Request, apply func() *kvpb.Response) (*kvpb.Response, bool) {
				response := apply()
				if r.GetTxnFinish() == nil {
					response.Work, response.CreatedBytes = c.work, c.created
				}
				return response, true
			})
			ctx, responses := client(c.quota), make(chan *kvpb.Response, 1)
			h.start(ctx, c.request, responses)
			if r := <-responses; r.GetError() != nil || r.Work+r.CreatedBytes > 0 {
				t.Errorf("%s: %v", name, r)
			}
			if d := guard.From(ctx).Charge(func() (string, int, int) { return "get", 1, 1 }); (d != nil) != c.over {
				t.Errorf("after %s, the next request gets %v", name, d)
			}
		}
	})
}

func TestStoresLearnTheUserOfEachRequestFromTheRouterAlone(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		h := open(t, 3)
		keys := keysOfStores(h, 2)
		var want atomic.Uint32
		h.Play(func(_ ident.StoreID, r *kvpb.Request, _ func() *kvpb.Response) (*kvpb.Response, bool) {
			if r.UserSum != want.Load() && !request.Resolves(r) {
				t.Errorf("%s has the user %x, want %x", request.Name(r), r.UserSum, want.Load())
			}
			return nil, false
		})
		responses, forged := make(chan *kvpb.Response, 1), search("k")
		forged.UserSum = 7
		h.start(client(nil), forged, responses)
		<-responses

		want.Store(work.Sum([]byte("ann")))
		ctx, forAnn, deadline := guard.Trusted(t.Context()), transact.Options{User: "ann"}, time.Now().Add(time.Minute)
		h.kv.dispatcher.StartInternal(ctx, search("k"), forAnn, deadline, func(r *kvpb.Response) { responses <- r })
		<-responses
		overShards := &kvpb.TxnRequest{ThenOps: []*kvpb.TxnOp{write.ToTxn(search(keys[0])), write.ToTxn(search(keys[1]))}}
		h.kv.dispatcher.StartTxn(ctx, &kvpb.Request{Call: &kvpb.Request_Txn{Txn: overShards}}, forAnn, deadline, func(r transact.Result) { responses <- r.Response })
		if r := <-responses; r.GetError() != nil {
			t.Error(r)
		}
	})
}
