package dispatch_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"go.uber.org/goleak"

	"github.com/miruvor/miruvor/internal/budget"
	"github.com/miruvor/miruvor/internal/testutil/nettest"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/request/backend"
	"github.com/miruvor/miruvor/router/internal/request/dispatch"
	"github.com/miruvor/miruvor/router/internal/tenant/guard"
	"github.com/miruvor/miruvor/router/routertest"
	"github.com/miruvor/miruvor/router/routing/routes"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// fixture is a dispatcher in front of a fake cluster of three stores. Its tests run in virtual time.
type fixture struct {
	*routertest.Cluster
	kv listener
}

func open(t *testing.T, shards int) *fixture {
	t.Helper()
	return openWithSlots(t, shards, 1<<14)
}

// openWithSlots is open for a dispatcher that admits so many requests at once.
func openWithSlots(t *testing.T, shards, slots int) *fixture {
	t.Helper()
	cluster := routertest.New(t, 3, shards)
	log := slog.New(slog.DiscardHandler)
	cache := &routes.Cache{}
	pool, err := backend.NewPool(backend.Config{Cluster: cache.Cluster, Dial: nettest.Dial})
	if err != nil {
		t.Fatal(err)
	}
	d := dispatch.New(dispatch.Config{
		Routes: cache, Stores: pool, MaxInflight: slots, MaxInflightBytes: 256 << 20,
		UnreadResponses: &budget.Budget{Max: 256 << 20},
		QueueOf:         func(context.Context) *budget.Budget { return nil },
		Log:             log, Metrics: prometheus.NewRegistry(),
	})
	var watcher sync.WaitGroup
	watcher.Go(func() {
		cache.Watch(t.Context(), routertest.Placement{Cluster: cluster}, func(table *routes.Table) { pool.Keep(table.Addrs()) }, log)
	})
	t.Cleanup(func() {
		watcher.Wait()
		d.Close()
		pool.Close()
	})
	waittest.Until(t, "there are routes", func() bool { return cache.Table() != nil })
	return &fixture{Cluster: cluster, kv: listener{d}}
}

// listener makes blocking calls. Unlike a client it waits beyond its deadline, so a test always sees
// the dispatcher's own error.
type listener struct{ dispatcher *dispatch.Dispatcher }

func (l listener) do(ctx context.Context, req *kvpb.Request) (*kvpb.Response, error) {
	deadline, _ := ctx.Deadline()
	caller, leave := context.WithCancel(guard.Trusted(context.Background()))
	defer leave()
	responses := make(chan *kvpb.Response, 1)
	l.dispatcher.Start(caller, req, deadline, func(r *kvpb.Response) { responses <- r })
	var r *kvpb.Response
	select {
	case r = <-responses:
	case <-ctx.Done():
		if errors.Is(ctx.Err(), context.Canceled) {
			return nil, ctx.Err()
		}
		r = <-responses
	}
	if d := r.GetError(); d != nil {
		return nil, kvpb.Error(d)
	}
	return r, nil
}

func (l listener) Get(ctx context.Context, r *kvpb.GetRequest) (*kvpb.GetResponse, error) {
	got, err := l.do(ctx, &kvpb.Request{Call: &kvpb.Request_Get{Get: r}})
	return got.GetGet(), err
}

func (l listener) Put(ctx context.Context, r *kvpb.PutRequest) (*kvpb.PutResponse, error) {
	got, err := l.do(ctx, &kvpb.Request{Call: &kvpb.Request_Put{Put: r}})
	return got.GetPut(), err
}

func (l listener) Increment(ctx context.Context, r *kvpb.IncrementRequest) (*kvpb.IncrementResponse, error) {
	got, err := l.do(ctx, &kvpb.Request{Call: &kvpb.Request_Increment{Increment: r}})
	return got.GetIncrement(), err
}

func (l listener) BatchWrite(ctx context.Context, r *kvpb.BatchWriteRequest) (*kvpb.BatchWriteResponse, error) {
	got, err := l.do(ctx, &kvpb.Request{Call: &kvpb.Request_BatchWrite{BatchWrite: r}})
	return got.GetBatchWrite(), err
}

// within gives a call so long to end.
func within(t testing.TB, d time.Duration) context.Context {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), d)
	t.Cleanup(cancel)
	return ctx
}

func (h *fixture) put(t testing.TB, key, value string) {
	t.Helper()
	if _, err := h.kv.Put(within(t, 10*time.Second), &kvpb.PutRequest{Key: []byte(key), Value: []byte(value)}); err != nil {
		t.Fatalf("put %s: %v", key, err)
	}
}

func (h *fixture) get(t testing.TB, key string) string {
	t.Helper()
	got, err := h.kv.Get(within(t, 10*time.Second), &kvpb.GetRequest{Key: []byte(key)})
	if err != nil {
		t.Fatalf("get %s: %v", key, err)
	}
	return string(got.Value)
}

// reasonOf is the reason of a failed call, and fails the test if it has none.
func reasonOf(t testing.TB, err error) kvpb.Reason {
	t.Helper()
	d := kvpb.DetailOf(err)
	if d == nil {
		t.Fatalf("no detail in %v", err)
	}
	return d.Reason
}

// keysOfStores returns a key that each of the first n stores leads.
func keysOfStores(h *fixture, n int) []string {
	keys := make([]string, n)
	for i, missing := 0, n; missing > 0; i++ {
		key := fmt.Sprint("key", i)
		store := (int(h.ShardOf(key)) - 1) % len(h.Stores)
		if store < n && keys[store] == "" {
			keys[store] = key
			missing--
		}
	}
	return keys
}

// admitted returns the context of a call that a listener has admitted.
func admitted(ctx context.Context, caller *guard.Caller) context.Context {
	caller.MarkAdmitted()
	return guard.With(ctx, caller)
}
