package dispatch_test

import (
	"context"
	"log/slog"
	"net"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/keyspace"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/router/internal/protocol"
	"github.com/miruvor/miruvor/router/internal/tenant/guard"
	"github.com/miruvor/miruvor/shard/etcd"
	"github.com/miruvor/miruvor/shard/keys"
	"github.com/miruvor/miruvor/shard/write"
)

func (h *fixture) await(ctx context.Context, r *kvpb.Request) *kvpb.Response {
	responses := make(chan *kvpb.Response, 1)
	h.kv.dispatcher.Start(ctx, r, time.Now().Add(10*time.Second), func(r *kvpb.Response) { responses <- r })
	return <-responses
}

func TestAFetchOfAnEtcdGoesToTheShardOfItsRecords(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		h, ctx, create := open(t, 8), guard.Trusted(t.Context()), etcd.Command{Kind: etcd.Create}
		for _, name := range []string{"shop", "wiki", "mail"} {
			head := etcd.Prefix(keyspace.EtcdPrefix(name)).Head()
			created := h.await(ctx, write.Etcd(head, create.Encode(), 0))
			for _, unconfirmed := range []bool{false, true} {
				got := h.await(ctx, &kvpb.Request{Call: &kvpb.Request_Fetch{Fetch: &kvpb.FetchRequest{Keys: [][]byte{head}, Unconfirmed: unconfirmed}}})
				if records := got.GetFetch().GetRecords(); len(records) != 1 || !records[0].Found || records[0].Version != created.GetGeneric().GetVersion() {
					t.Errorf("%s: after %v, a fetch got %v", name, created, got)
				}
			}
		}
	})
}

func TestAFullQuotaRefusesOnlyTheCommandsOfAnEtcdThatAddData(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		h, g := open(t, 1), guard.Open()
		g.Enforce(&pdpb.AccessPolicy{
			Keyspaces:  pdpb.KeyspaceState_KEYSPACE_STATE_RESERVED,
			Namespaces: []*pdpb.Namespace{{Name: "shop", Id: 1, Etcd: true, Quota: &pdpb.Quota{StorageBytes: 1000}}},
		})
		go g.CountData(t.Context(), guard.Sources{Counters: func(context.Context, ...keyspace.Namespace) []guard.Counters {
			all := make([]guard.Counters, 1)
			all[0].Add(0, keys.Amount{Keys: 1, Bytes: 1000})
			return all
		}}, slog.New(slog.DiscardHandler))
		caller := g.NewCaller(protocol.Etcd, &net.TCPAddr{})
		caller.SetDefaultNamespace("shop")
		waittest.Until(t, "the quota is reached", func() bool { return caller.Err() == nil && caller.AtQuota() })

		head, c := etcd.Prefix(keyspace.EtcdPrefix("shop")).Head(), etcd.Command{Kind: etcd.Create}
		for addedBytes, want := range []kvpb.Reason{0, kvpb.Reason_REASON_QUOTA_EXCEEDED} {
			if got := h.await(admitted(t.Context(), caller), write.Etcd(head, c.Encode(), addedBytes)); got.GetError().GetReason() != want {
				t.Errorf("a command that adds %d bytes got %v", addedBytes, got)
			}
		}
	})
}
