package dispatch_test

import (
	"context"
	"log/slog"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/miruvor/miruvor/internal/budget"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/protocol"
	"github.com/miruvor/miruvor/router/internal/request/backend"
	"github.com/miruvor/miruvor/router/internal/request/dispatch"
	"github.com/miruvor/miruvor/router/internal/tenant/guard"
	"github.com/miruvor/miruvor/router/routing/routes"
	"github.com/miruvor/miruvor/shard/write"
)

type claimedKeys map[string][]chan struct{}

func (c claimedKeys) HasKeys() bool                    { return len(c) > 0 }
func (c claimedKeys) OnKey(key []byte) []chan struct{} { return c[string(key)] }

func TestOnlyAClientsWriteOfAClaimedKeyWaits(t *testing.T) {
	put := func(key string) *kvpb.Request {
		return &kvpb.Request{Call: &kvpb.Request_Put{Put: &kvpb.PutRequest{Key: []byte(key)}}}
	}
	get := &kvpb.Request{Call: &kvpb.Request_Get{Get: &kvpb.GetRequest{Key: []byte("held")}}}
	txn := func(then, otherwise *kvpb.Request) *kvpb.Request {
		r := &kvpb.TxnRequest{ThenOps: []*kvpb.TxnOp{write.ToTxn(then)}, ElseOps: []*kvpb.TxnOp{write.ToTxn(otherwise)}}
		return &kvpb.Request{Call: &kvpb.Request_Txn{Txn: r}}
	}
	batch := &kvpb.BatchWriteRequest{Atomic: true, Writes: []*kvpb.Write{write.ToTxn(put("free")).GetWrite(), write.ToTxn(put("brief")).GetWrite()}}
	const passed = kvpb.Reason_REASON_NOT_READY // The dispatcher has no routes.
	for name, scene := range map[string]struct {
		request      *kvpb.Request
		own, cancels bool
		want         kvpb.Reason
		after        time.Duration
	}{
		"another key":       {request: put("free"), want: passed},
		"a read":            {request: get, want: passed},
		"a read in a Txn":   {request: txn(get, put("free")), want: passed},
		"the router's own":  {request: put("held"), own: true, want: passed},
		"a put":             {request: put("brief"), want: passed, after: time.Second},
		"a Txn":             {request: txn(get, put("brief")), want: passed, after: time.Second},
		"a batch":           {request: &kvpb.Request{Call: &kvpb.Request_BatchWrite{BatchWrite: batch}}, want: passed, after: time.Second},
		"out of time":       {request: put("held"), want: kvpb.Reason_REASON_BUSY, after: 9 * time.Second},
		"the client leaves": {request: put("held"), cancels: true, want: kvpb.Reason_REASON_DEADLINE},
	} {
		waittest.InVirtualTime(t, func(t *testing.T) {
			brief, began := make(chan struct{}), time.Now()
			time.AfterFunc(time.Second, func() { close(brief) })
			d := dispatch.New(dispatch.Config{
				Claims: claimedKeys{"brief": {brief}, "held": {make(chan struct{})}},
				Routes: &routes.Cache{}, Stores: &backend.Pool{}, MaxInflight: 8, MaxInflightBytes: 1 << 20, UnreadResponses: &budget.Budget{Max: 1 << 20},
				QueueOf: func(context.Context) *budget.Budget { return nil }, Log: slog.New(slog.DiscardHandler), Metrics: prometheus.NewRegistry(),
			})
			ctx, cancel := context.WithCancel(admitted(t.Context(), guard.Open().NewCaller(protocol.GRPC, nil)))
			defer cancel()
			if scene.own {
				ctx = guard.Trusted(ctx)
			}
			responses := make(chan *kvpb.Response, 1)
			d.Start(ctx, scene.request, began.Add(10*time.Second), func(r *kvpb.Response) { responses <- r })
			if scene.cancels {
				cancel()
			}
			got := (<-responses).GetError()
			if got.GetReason() != scene.want || got.GetKind() != kvpb.Kind_KIND_REFUSED || time.Since(began) != scene.after || d.Inflight() != 0 {
				t.Errorf("%s: %v after %v, with %d in flight", name, got, time.Since(began), d.Inflight())
			}
		})
	}
}
