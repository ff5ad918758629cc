package dispatch_test

import (
	"context"
	"net"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/router/internal/protocol"
	"github.com/miruvor/miruvor/router/internal/tenant/guard"
	"github.com/miruvor/miruvor/router/routing/transact"
	"github.com/miruvor/miruvor/shard/collection"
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

func TestOfABurstOfCostlyWritesFewReachTheStoreAndTheRestLearnWhy(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		const burst = 100
		h := open(t, 1)
		var searches atomic.Int64
		release := make(chan struct{})
		h.Play(func(_ ident.StoreID, r *kvpb.Request, apply func() *kvpb.Response) (*kvpb.Response, bool) {
			if r.GetGeneric() == nil {
				return nil, false
			}
			searches.Add(1)
			<-release
			response := apply()
			response.Work = 64 << 20
			return response, true
		})
		ctx, leave := context.WithCancel(client(nil))
		defer leave()
		responses := make(chan *kvpb.Response, burst)
		for range burst {
			h.start(ctx, search("list"), responses)
		}
		time.AfterFunc(200*time.Millisecond, func() { close(release) }) // the duration of the first search
		var refusal *kvpb.ErrorDetail
		for refusal == nil {
			refusal = (<-responses).GetError()
		}
		if refusal.Reason != kvpb.Reason_REASON_BUSY || refusal.RetryAfterMs == 0 || !strings.Contains(refusal.Message, "kept shard 1 busy") {
			t.Errorf("the refusal is %v", refusal)
		}
		h.put(t, "list", "a small write passes")
		leave()
		waittest.Until(t, "all writes have ended", func() bool { return h.kv.dispatcher.Inflight() == 0 })
		if n := searches.Load(); n > 10 {
			t.Errorf("the store got %d of %d searches", n, burst)
		}
	})
}

func TestCostlyComparisonsAreThrottledAlthoughTheyWriteNothing(t *testing.T) {
	absent := &kvpb.Compare{Key: []byte("k"), Condition: &kvpb.Condition{Is: &kvpb.Condition_Absent{Absent: true}}}
	for name, compares := range map[string][]*kvpb.Compare{
		"a range":   {{Range: &kvpb.RangeCondition{Prefix: []byte("{files}")}}},
		"many keys": slices.Repeat([]*kvpb.Compare{absent}, 100),
	} {
		waittest.InVirtualTime(t, func(t *testing.T) {
			const burst = 100
			h := open(t, 1)
			var walks atomic.Int64
			h.Play(func(_ ident.StoreID, _ *kvpb.Request, apply func() *kvpb.Response) (*kvpb.Response, bool) {
				walks.Add(1)
				<-time.After(200 * time.Millisecond) // the duration of a walk
				response := apply()
				response.Work = 64 << 20
				return response, true
			})
			ctx, responses := client(nil), make(chan *kvpb.Response, burst)
			for range burst {
				h.start(ctx, &kvpb.Request{Call: &kvpb.Request_Txn{Txn: &kvpb.TxnRequest{Compare: compares}}}, responses)
			}
			for range burst {
				if d := (<-responses).GetError(); d != nil && !strings.Contains(d.Message, "kept shard 1 busy") {
					t.Fatalf("%s: the refusal is %v", name, d)
				}
			}
			if n := walks.Load(); n == 0 || n > 10 {
				t.Errorf("%s: the store got %d of %d transactions", name, n, burst)
			}
		})
	}
}

func TestTheCostlyCommitOfAJobWaitsLikeAWriteOfItsUser(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		const work = 64 << 20
		h := open(t, 1)
		h.Play(func(_ ident.StoreID, _ *kvpb.Request, apply func() *kvpb.Response) (*kvpb.Response, bool) {
			time.Sleep(200 * time.Millisecond) // the duration of a search, which takes the shard's lane for 1.6 s
			response := apply()
			response.Work = work
			return response, true
		})
		ctx, leave := context.WithCancel(guard.Trusted(context.Background()))
		defer leave()
		request := &kvpb.Request{Call: &kvpb.Request_Txn{Txn: &kvpb.TxnRequest{ThenOps: []*kvpb.TxnOp{write.ToTxn(search("list"))}}}}
		responses := make(chan *kvpb.Response, 3)
		commit := func(costlyFor string) {
			h.kv.dispatcher.StartTxn(ctx, request, transact.Options{CostlyFor: costlyFor},
				time.Now().Add(20*time.Second), func(r transact.Result) { responses <- r.Response })
		}
		commit("ann")
		if r := <-responses; r.GetError() != nil {
			t.Fatal(r)
		}
		commit("ann")
		commit("ann")
		if r := <-responses; !strings.Contains(r.GetError().GetMessage(), "user ann") {
			t.Fatalf("the first response to two further commits is %v", r)
		}
		h.kv.dispatcher.StartInternal(ctx, request, transact.Options{}, time.Now().Add(20*time.Second), func(r *kvpb.Response) { responses <- r })
		if r := <-responses; r.Work != work {
			t.Errorf("a commit of cheap jobs gets %v", r)
		}
	})
}
