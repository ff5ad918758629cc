// Package clustertest starts a real router in front of the fake stores of package routertest, for the tests of
// miructl.
package clustertest

import (
	"context"
	"net"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/miruvor/miruvor/internal/keyspace/plainkeys"
	"github.com/miruvor/miruvor/internal/net/dial"
	"github.com/miruvor/miruvor/internal/testutil/nettest"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/router"
	"github.com/miruvor/miruvor/router/client"
	"github.com/miruvor/miruvor/router/routertest"
)

// Cluster is a test cluster with one router, and a Go client and a Redis client connected to it. It is shut down when
// the test ends.
type Cluster struct {
	*client.Client
	Redis  *redis.Client
	Stores *routertest.Cluster
	// Addr is the router's gRPC address.
	Addr string
}

// New starts an empty cluster of two shards. It works in real and in virtual time.
func New(t *testing.T) Cluster {
	t.Helper()
	const anyPort = "127.0.0.1:0"
	stores := routertest.New(t, 1, 2)
	r, err := router.New(router.Config{
		Addr: anyPort, RedisAddr: anyPort, HTTPAddr: anyPort, MetricsAddr: anyPort, Placement: routertest.Placement{Cluster: stores},
		Listen: nettest.Listen, Dial: nettest.Dial,
	})
	if err != nil {
		t.Fatal(err)
	}
	ctx, stop := context.WithCancel(context.Background())
	ended := make(chan error, 1)
	go func() { ended <- r.Run(ctx) }()
	t.Cleanup(func() {
		stop()
		if err := <-ended; err != nil {
			t.Errorf("the router ended with %v", err)
		}
	})
	waittest.UntilNil(t, "the router is ready", r.Ready)
	asMiructl := plainkeys.WithAgent(t.Context(), plainkeys.DerivedAgent)
	kv, err := client.Open(dial.NewContext(asMiructl, nettest.Dial), r.Addr(), client.Options{Timeout: time.Minute})
	if err != nil {
		t.Fatal(err)
	}
	commands := redis.NewClient(&redis.Options{
		Addr: r.RedisAddr(), Protocol: 2, ReadTimeout: time.Minute,
		Dialer: func(ctx context.Context, _, addr string) (net.Conn, error) { return nettest.Dial(ctx, addr) },
	})
	c := Cluster{kv, commands, stores, r.Addr()}
	t.Cleanup(func() {
		kv.Close()
		c.Redis.Close()
	})
	return c
}
