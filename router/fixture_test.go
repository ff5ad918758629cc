package router_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strconv"
	"strings"
	"testing"
	"time"

	"go.uber.org/goleak"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/miruvor/miruvor/internal/net/callstream"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router"
	"github.com/miruvor/miruvor/router/routertest"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// fixture is a router, the cluster behind it and a connection to it.
type fixture struct {
	*routertest.Cluster
	router *router.Router
	conn   *grpc.ClientConn
	kv     kvpb.KVClient
	stop   func() error // stops the router and waits for it
}

// open builds a fixture of three stores.
func open(t testing.TB, shards int, c router.Config) *fixture {
	t.Helper()
	h := &fixture{Cluster: routertest.New(t, 3, shards)}
	c.Placement = routertest.Placement{Cluster: h.Cluster}
	h.serve(t, c)
	waittest.Until(t, "the router is ready", func() bool { return h.router.Ready() == nil })
	return h
}

func (h *fixture) serve(t testing.TB, c router.Config) {
	t.Helper()
	c.Addr, c.RedisAddr, c.HTTPAddr, c.MetricsAddr = "127.0.0.1:0", "127.0.0.1:0", "127.0.0.1:0", "127.0.0.1:0"
	r, err := router.New(c)
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	ended := make(chan error, 1)
	go func() { ended <- r.Run(ctx) }()
	stopped := false
	h.router, h.stop = r, func() error {
		cancel()
		if stopped {
			return nil
		}
		stopped = true
		return <-ended
	}
	conn, err := grpc.NewClient(r.Addr(), callstream.DialOptions(insecure.NewCredentials())...)
	if err != nil {
		t.Fatal(err)
	}
	h.conn, h.kv = conn, kvpb.NewKVClient(conn)
	t.Cleanup(func() {
		_ = conn.Close()
		if err := h.stop(); err != nil && !errors.Is(err, context.Canceled) {
			t.Errorf("the router ended with %v", err)
		}
	})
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

func page(t *testing.T, h *fixture, path string) (int, string) {
	t.Helper()
	client := &http.Client{Transport: &http.Transport{DisableKeepAlives: true}}
	resp, err := client.Get("http://" + h.router.MetricsAddr() + path)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	if err != nil {
		t.Fatal(err)
	}
	return resp.StatusCode, string(body)
}

// metric is a figure of the router.
func (h *fixture) metric(t *testing.T, name string) float64 {
	t.Helper()
	_, body := page(t, h, "/metrics")
	_, value, found := strings.Cut(body, "\n"+name+" ")
	if !found {
		t.Fatalf("there is no %s", name)
	}
	value, _, _ = strings.Cut(value, "\n")
	f, err := strconv.ParseFloat(value, 64)
	if err != nil {
		t.Fatal(err)
	}
	return f
}
