package livetest

import (
	"context"
	"io"
	"net/http"
	"strconv"
	"strings"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"

	"github.com/miruvor/miruvor/internal/net/dial"
	"github.com/miruvor/miruvor/internal/testutil/nettest"
	"github.com/miruvor/miruvor/internal/testutil/redistest"
	"github.com/miruvor/miruvor/router/client"
)

// StatusPage returns the status and the body of a page of the metrics listener.
func StatusPage(t *testing.T, h *Fixture, path string) (int, string) {
	t.Helper()
	resp, err := nettest.HTTPClient().Get("http://" + h.Router.MetricsAddr() + path)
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

// Metric returns the value of a metric of the router. The name includes the labels.
func (h *Fixture) Metric(t *testing.T, name string) float64 {
	t.Helper()
	_, body := StatusPage(t, h, "/metrics")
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

// WantServed checks that the router still serves requests over gRPC, HTTP and Redis.
func (h *Fixture) WantServed(t *testing.T) {
	t.Helper()
	h.Put(t, "k", "v")
	if status, body := h.HTTP(t, "GET", "/v1/kv/k", ""); status != http.StatusOK || body != "v" {
		t.Errorf("over HTTP: %d %s", status, body)
	}
	c := redistest.Dial(t, h.Router.RedisAddr())
	defer c.Close()
	if got := c.Do("get", "k"); got != "$1\r\nv\r\n" {
		t.Errorf("over Redis: %q", got)
	}
}

// ChargedBytes returns how many bytes of memory the router has reserved for the requests that it is receiving or
// running.
func (h *Fixture) ChargedBytes(t *testing.T) int64 {
	return int64(h.Metric(t, "miruvor_router_grpc_receiving_bytes") + h.Metric(t, "miruvor_router_inflight_bytes"))
}

// HTTP sends a request to the HTTP listener, and returns the status and the body.
func (h *Fixture) HTTP(t testing.TB, method, path, body string) (int, string) {
	t.Helper()
	r, err := http.NewRequest(method, "http://"+h.Router.HTTPAddr()+path, strings.NewReader(body))
	if err != nil {
		t.Fatal(err)
	}
	answer, err := nettest.HTTPClient().Do(r)
	if err != nil {
		t.Fatal(err)
	}
	defer answer.Body.Close()
	read, err := io.ReadAll(answer.Body)
	if err != nil {
		t.Fatal(err)
	}
	return answer.StatusCode, string(read)
}

// Client opens a Go client, which is closed when the test ends.
func (h *Fixture) Client(t *testing.T, o client.Options) *client.Client {
	t.Helper()
	c, err := client.Open(dial.NewContext(t.Context(), nettest.Dial), h.Router.Addr(), o)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	return c
}

// EtcdGet reads a key through a connection to the port of etcd's API. It returns "" for a missing key.
func EtcdGet(ctx context.Context, conn *grpc.ClientConn, key string) (string, error) {
	got, err := pb.NewKVClient(conn).Range(ctx, &pb.RangeRequest{Key: []byte(key)})
	if len(got.GetKvs()) == 0 {
		return "", err
	}
	return string(got.Kvs[0].Value), err
}

// EtcdPut writes a key through a connection to the port of etcd's API.
func EtcdPut(ctx context.Context, conn *grpc.ClientConn, key, value string) error {
	_, err := pb.NewKVClient(conn).Put(ctx, &pb.PutRequest{Key: []byte(key), Value: []byte(value)})
	return err
}
