package dispatch_test

import (
	"fmt"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/router/internal/protocol"
	"github.com/miruvor/miruvor/router/internal/tenant/guard"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/write"
)

// ifEmpty increments a key quietly if a prefix has no records.
func ifEmpty(prefix, key string) *kvpb.Request {
	increment := write.Write{Op: command.Increment, Key: []byte(key), Number: 1}
	return &kvpb.Request{Call: &kvpb.Request_Txn{Txn: &kvpb.TxnRequest{
		Compare: []*kvpb.Compare{{Range: &kvpb.RangeCondition{Prefix: []byte(prefix)}}},
		ThenOps: []*kvpb.TxnOp{write.ToTxn(increment.Request())}, Quiet: true,
	}}}
}

func TestRivalsTakeOneSeatInAnEmptyPrefix(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		h := open(t, 4)
		for _, prefix := range []string{"seats/", "{seats}"} {
			var seats atomic.Int32
			var rivals sync.WaitGroup
			for i := range 4 {
				rivals.Go(func() {
					got, err := h.kv.do(within(t, 20*time.Second), ifEmpty(prefix, fmt.Sprint(prefix, i)))
					if err != nil || len(got.GetTxn().Answers) > 0 {
						t.Errorf("%v, %v", got, err)
					}
					if got.GetTxn().GetSucceeded() {
						seats.Add(1)
					}
				})
			}
			if rivals.Wait(); seats.Load() != 1 {
				t.Errorf("%s has %d seats", prefix, seats.Load())
			}
		}
	})
}

func TestASmallQuietTransactionSaysWhyItWasRolledBack(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		h := open(t, 4)
		h.put(t, "k", "text")
		r := ifEmpty("", "k")
		r.GetTxn().Compare = nil
		got, err := h.kv.do(within(t, 10*time.Second), r)
		if txn := got.GetTxn(); err != nil || txn.Applied || len(txn.Answers) > 0 || txn.Refusal.GetReason() != kvpb.Reason_REASON_NOT_AN_INTEGER {
			t.Errorf("%v, %v", got, err)
		}
	})
}

func TestARangeIsChargedForEachOfItsShards(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		h := open(t, 16)
		g := guard.Open()
		g.Enforce(&pdpb.AccessPolicy{
			Keyspaces:  pdpb.KeyspaceState_KEYSPACE_STATE_RESERVED,
			Namespaces: []*pdpb.Namespace{{Name: "shop", Id: 1, Spread: true, Quota: &pdpb.Quota{RequestsPerSecond: 4}}},
		})
		caller := g.NewCaller(protocol.GRPC, &net.TCPAddr{})
		caller.SetDefaultNamespace("shop")
		waittest.Until(t, "the caller has its namespace", func() bool { return caller.Err() == nil })
		ctx := admitted(t.Context(), caller)
		for _, c := range []struct {
			prefix string
			over   bool
		}{{"__ns:shop__:0:{a}", false}, {"__ns:shop__:0:b", true}} {
			r, responses := ifEmpty(c.prefix, c.prefix), make(chan *kvpb.Response, 1)
			h.kv.dispatcher.Start(ctx, r, time.Now().Add(10*time.Second), func(r *kvpb.Response) { responses <- r })
			get := func() (string, int, int) { return "get", 1, 0 }
			if got := <-responses; !got.GetTxn().GetSucceeded() || (caller.Charge(get) != nil) != c.over {
				t.Errorf("%s: %v; the quota should be used up: %v", c.prefix, got, c.over)
			}
		}
	})
}
