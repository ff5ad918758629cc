package dispatch_test

import (
	"context"
	"log/slog"
	"net"
	"sync/atomic"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/keyspace"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/router/internal/protocol"
	"github.com/miruvor/miruvor/router/internal/tenant/guard"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/keys"
	"github.com/miruvor/miruvor/shard/write"
)

func TestWritesWaitForACountWithoutBlockingStart(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		const slots, writes = 128, 128 * 7 / 8
		h := openWithSlots(t, 1, slots)
		g := guard.Open()
		g.Enforce(&pdpb.AccessPolicy{
			Keyspaces:  pdpb.KeyspaceState_KEYSPACE_STATE_RESERVED,
			Namespaces: []*pdpb.Namespace{{Name: "shop", Id: 1, Quota: &pdpb.Quota{Keys: 1}}},
		})
		var reads atomic.Int64
		emptied := make(chan struct{})
		go g.CountData(t.Context(), guard.Sources{Counters: func(ctx context.Context, _ ...keyspace.Namespace) []guard.Counters {
			all := make([]guard.Counters, 1)
			if reads.Add(1) == 1 {
				all[0].Add(0, keys.Amount{Keys: 1})
				return all
			}
			select {
			case <-emptied:
			case <-ctx.Done():
			}
			return all
		}}, slog.New(slog.DiscardHandler))
		caller := g.NewCaller(protocol.GRPC, &net.TCPAddr{})
		caller.SetDefaultNamespace("shop")
		waittest.Until(t, "the quota is reached", func() bool { return caller.Err() == nil && caller.AtQuota() })

		responses := make(chan *kvpb.Response, slots)
		for i := range slots {
			put := write.Write{Op: command.Put, Key: []byte("{__ns:shop__}k")}
			req := put.Request()
			if i%2 == 0 {
				req = &kvpb.Request{Call: &kvpb.Request_BatchWrite{BatchWrite: &kvpb.BatchWriteRequest{Writes: []*kvpb.Write{write.ToBatch(req)}}}}
			}
			h.kv.dispatcher.Start(admitted(t.Context(), caller), req, time.Now().Add(10*time.Second), func(r *kvpb.Response) { responses <- r })
		}
		if waiting := h.kv.dispatcher.Inflight(); waiting != writes {
			t.Errorf("%d writes wait with an admission slot", waiting)
		}
		for range len(responses) {
			if d := (<-responses).GetError(); d.GetReason() != kvpb.Reason_REASON_BUSY {
				t.Fatalf("a write beyond the share of waiting requests has got %v", d)
			}
		}
		close(emptied)
		for range writes {
			if d := (<-responses).GetError(); d != nil {
				t.Fatal(d)
			}
		}
		if left := h.kv.dispatcher.Inflight(); left != 0 {
			t.Errorf("%d slots are left", left)
		}
	})
}
