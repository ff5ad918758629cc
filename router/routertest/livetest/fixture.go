package livetest

import (
	"cmp"
	"context"
	"errors"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/miruvor/miruvor/internal/net/callstream"
	"github.com/miruvor/miruvor/internal/net/dial"
	"github.com/miruvor/miruvor/internal/testutil/nettest"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/router"
	"github.com/miruvor/miruvor/router/routertest"
)

// Fixture is a router, the cluster behind it and a connection to it.
type Fixture struct {
	*routertest.Cluster
	Router *router.Router
	Conn   *grpc.ClientConn
	KV     kvpb.KVClient
	Stop   func() error // stops the router and waits for it
}

// Open builds a fixture of three stores.
func Open(t testing.TB, shards int, c router.Config) *Fixture {
	t.Helper()
	h := &Fixture{Cluster: routertest.New(t, 3, shards)}
	c.Placement = routertest.Placement{Cluster: h.Cluster}
	h.Serve(t, c)
	waittest.Until(t, "the router is ready", func() bool { return h.Router.Ready() == nil })
	return h
}

// Serve starts the router on free ports of the loopback address. It does not wait until the router is ready.
func (h *Fixture) Serve(t testing.TB, c router.Config) {
	t.Helper()
	c.Addr, c.RedisAddr, c.HTTPAddr, c.MetricsAddr = "127.0.0.1:0", "127.0.0.1:0", "127.0.0.1:0", "127.0.0.1:0"
	c.Listen, c.Dial = nettest.Listen, nettest.Dial
	c.MaxQueueDelay = cmp.Or(c.MaxQueueDelay, time.Minute) // a busy machine must not look like an overloaded store
	r, err := router.New(c)
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	ended := make(chan error, 1)
	go func() { ended <- r.Run(ctx) }()
	stopped := false
	h.Router, h.Stop = r, func() error {
		cancel()
		if stopped {
			return nil
		}
		stopped = true
		return <-ended
	}
	conn, err := grpc.NewClient("passthrough:///"+r.Addr(), append(callstream.DialOptions(insecure.NewCredentials()), c.Dial.Option())...)
	if err != nil {
		t.Fatal(err)
	}
	h.Conn, h.KV = conn, kvpb.NewKVClient(conn)
	t.Cleanup(func() {
		_ = conn.Close()
		if err := h.Stop(); err != nil && !errors.Is(err, context.Canceled) {
			t.Errorf("the router ended with %v", err)
		}
	})
}

// As returns the same fixture with a connection that presents a user agent.
func (h *Fixture) As(t testing.TB, agent string) *Fixture {
	t.Helper()
	options := append(callstream.DialOptions(insecure.NewCredentials()), dial.Func(nettest.Dial).Option(), grpc.WithUserAgent(agent))
	conn, err := grpc.NewClient("passthrough:///"+h.Router.Addr(), options...)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = conn.Close() })
	other := *h
	other.Conn, other.KV = conn, kvpb.NewKVClient(conn)
	return &other
}

// Within returns a context that ends after d, or with the test.
func Within(t testing.TB, d time.Duration) context.Context {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), d)
	t.Cleanup(cancel)
	return ctx
}

// OpenWithPolicy builds a fixture of one shard whose router enforces the policy.
func OpenWithPolicy(t *testing.T, policy *pdpb.AccessPolicy) *Fixture {
	h := &Fixture{Cluster: routertest.New(t, 3, 1)}
	h.Serve(t, router.Config{Placement: FixedPolicy{Placement: routertest.Placement{Cluster: h.Cluster}, Policy: policy}})
	waittest.Until(t, "the router is ready", func() bool { return h.Router.Ready() == nil })
	return h
}
