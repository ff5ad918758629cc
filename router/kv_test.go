package router_test

import (
	"context"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	healthpb "google.golang.org/grpc/health/grpc_health_v1"
	reflectionpb "google.golang.org/grpc/reflection/grpc_reflection_v1"
	"google.golang.org/protobuf/encoding/protowire"

	"github.com/miruvor/miruvor/internal/testutil/redistest"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/router"
	"github.com/miruvor/miruvor/router/routertest"
)

// A failed condition is a result, not an error.
func TestConditionsAndPreviousPassThrough(t *testing.T) {
	h := open(t, 4, router.Config{})
	ctx := within(t, 10*time.Second)
	absent := &kvpb.Condition{Is: &kvpb.Condition_Absent{Absent: true}}
	for i, want := range []bool{true, false} {
		got, err := h.kv.Put(ctx, &kvpb.PutRequest{Key: []byte("k"), Value: []byte("v"), Condition: absent})
		if err != nil || got.Applied != want || (got.Previous != nil) == want {
			t.Fatalf("put %d: %v %v", i, got, err)
		}
	}
	sum, err := h.kv.Increment(ctx, &kvpb.IncrementRequest{Key: []byte("n"), Delta: -5})
	if err != nil || sum.Value != -5 {
		t.Fatal(sum, err)
	}
	_, err = h.kv.Increment(ctx, &kvpb.IncrementRequest{Key: []byte("k"), Delta: 1})
	if reasonOf(t, err) != kvpb.Reason_REASON_NOT_AN_INTEGER {
		t.Fatal(err)
	}
	gone, err := h.kv.Delete(ctx, &kvpb.DeleteRequest{Key: []byte("k"), ReturnPrevious: true})
	if err != nil || !gone.Existed || string(gone.Previous.Value) != "v" {
		t.Fatal(gone, err)
	}
}

func TestLimits(t *testing.T) {
	h := open(t, 4, router.Config{})
	long, big := make([]byte, 4097), make([]byte, 4<<20+1)
	put := func(r *kvpb.PutRequest) func(context.Context) error {
		return func(ctx context.Context) error { _, err := h.kv.Put(ctx, r); return err }
	}
	scan := func(r *kvpb.ScanRequest) func(context.Context) error {
		return func(ctx context.Context) error {
			s, err := h.kv.Scan(ctx, r)
			if err == nil {
				_, err = s.Recv()
			}
			return err
		}
	}
	for name, c := range map[string]struct {
		call func(context.Context) error
		want kvpb.Reason
	}{
		"no key":       {put(&kvpb.PutRequest{}), kvpb.Reason_REASON_INVALID_ARGUMENT},
		"long key":     {put(&kvpb.PutRequest{Key: long}), kvpb.Reason_REASON_TOO_LARGE},
		"big value":    {put(&kvpb.PutRequest{Key: []byte("k"), Value: big}), kvpb.Reason_REASON_TOO_LARGE},
		"no condition": {put(&kvpb.PutRequest{Key: []byte("k"), Condition: &kvpb.Condition{}}), kvpb.Reason_REASON_INVALID_ARGUMENT},
		"absent=false": {
			put(&kvpb.PutRequest{Key: []byte("k"), Condition: &kvpb.Condition{Is: &kvpb.Condition_Absent{}}}),
			kvpb.Reason_REASON_INVALID_ARGUMENT,
		},
		"big batch": {func(ctx context.Context) error {
			_, err := h.kv.BatchGet(ctx, &kvpb.BatchGetRequest{Keys: make([][]byte, 1025)})
			return err
		}, kvpb.Reason_REASON_TOO_LARGE},
		"batch with an empty key": {func(ctx context.Context) error {
			_, err := h.kv.BatchGet(ctx, &kvpb.BatchGetRequest{Keys: [][]byte{[]byte("a"), nil}})
			return err
		}, kvpb.Reason_REASON_INVALID_ARGUMENT},
		"no message has room for it": {func(ctx context.Context) error {
			// Of a field that is yet to come.
			put := &kvpb.PutRequest{Key: []byte("k")}
			const around = 24
			field := protowire.AppendTag(nil, 1000, protowire.BytesType)
			put.ProtoReflect().SetUnknown(protowire.AppendBytes(field, make([]byte, 16<<20-around)))
			_, err := h.kv.Put(ctx, put)
			return err
		}, kvpb.Reason_REASON_TOO_LARGE},
		"a batch that makes far more than it has": {func(ctx context.Context) error {
			batch := &kvpb.BatchWriteRequest{}
			for i := range 33 {
				batch.Writes = append(batch.Writes, &kvpb.Write{Is: &kvpb.Write_SetRange{SetRange: &kvpb.SetRangeRequest{
					Key: fmt.Append(nil, "{t}", i), Offset: 4<<20 - 1, Value: []byte("v"),
				}}})
			}
			_, err := h.kv.BatchWrite(ctx, batch)
			return err
		}, kvpb.Reason_REASON_TOO_LARGE},
		"prefix and start": {scan(&kvpb.ScanRequest{Prefix: []byte("a"), Start: []byte("b")}), kvpb.Reason_REASON_INVALID_ARGUMENT},
		"long prefix":      {scan(&kvpb.ScanRequest{Prefix: long}), kvpb.Reason_REASON_TOO_LARGE},
	} {
		if err := c.call(within(t, 5*time.Second)); reasonOf(t, err) != c.want {
			t.Errorf("%s: %v", name, err)
		}
	}
	// What is just allowed passes.
	h.put(t, string(long[:4096]), string(big[:4<<20]))
	if got := h.get(t, string(long[:4096])); len(got) != 4<<20 {
		t.Errorf("read %d bytes", len(got))
	}
	if h.Applied("k") != 0 {
		t.Error("a refused request reached a store")
	}
}

// A router without routes says so on every frontend, and does not exit.
func TestNotReady(t *testing.T) {
	h := &fixture{}
	h.serve(t, router.Config{Placement: routertest.Unreachable{}})
	ctx := within(t, 10*time.Second)
	_, err := h.kv.Get(ctx, &kvpb.GetRequest{Key: []byte("k")})
	if reasonOf(t, err) != kvpb.Reason_REASON_NOT_READY {
		t.Error(err)
	}
	scan, err := h.kv.Scan(ctx, &kvpb.ScanRequest{})
	if err == nil {
		_, err = scan.Recv()
	}
	if reasonOf(t, err) != kvpb.Reason_REASON_NOT_READY {
		t.Error(err)
	}
	if _, err := pdpb.NewDiscoveryClient(h.conn).Discover(ctx, &pdpb.DiscoverRequest{}); err == nil {
		t.Error("Discover answers without knowing anything")
	}
	if got := redistest.Dial(t, h.router.RedisAddr()).Do("ping"); !strings.HasPrefix(got, "-LOADING ") {
		t.Errorf("PING: %q", got)
	}
	if status, body := page(t, h, "/readyz"); status != http.StatusServiceUnavailable || !strings.Contains(body, "connection refused") {
		t.Errorf("/readyz: %d %s", status, body)
	}
	if got := healthOf(t, h); got != healthpb.HealthCheckResponse_NOT_SERVING {
		t.Errorf("health: %v", got)
	}
}

func TestFrontends(t *testing.T) {
	h := open(t, 4, router.Config{})
	h.put(t, "k", "v")
	ctx := within(t, 10*time.Second)
	found, err := pdpb.NewDiscoveryClient(h.conn).Discover(ctx, &pdpb.DiscoverRequest{})
	if err != nil || found.Cluster != 7 || len(found.Pds) != 1 {
		t.Errorf("discover: %v %v", found, err)
	}
	if got := healthOf(t, h); got != healthpb.HealthCheckResponse_SERVING {
		t.Errorf("health: %v", got)
	}
	if status, body := page(t, h, "/readyz"); status != http.StatusOK {
		t.Errorf("/readyz: %d %s", status, body)
	}
	if _, body := page(t, h, "/metrics"); !strings.Contains(body, `miruvor_router_requests_total{call="put",outcome="ok"} 1`) {
		t.Error("the metrics do not know the put")
	}
	stream, err := reflectionpb.NewServerReflectionClient(h.conn).ServerReflectionInfo(ctx)
	if err != nil {
		t.Fatal(err)
	}
	_ = stream.Send(&reflectionpb.ServerReflectionRequest{MessageRequest: &reflectionpb.ServerReflectionRequest_ListServices{}})
	if list, err := stream.Recv(); err != nil || !strings.Contains(list.String(), "miruvor.kv.v1.KV") {
		t.Errorf("reflection: %v %v", list, err)
	}
	_ = stream.CloseSend()
}

func healthOf(t *testing.T, h *fixture) healthpb.HealthCheckResponse_ServingStatus {
	t.Helper()
	got, err := healthpb.NewHealthClient(h.conn).Check(within(t, 5*time.Second), &healthpb.HealthCheckRequest{})
	if err != nil {
		t.Fatal(err)
	}
	return got.Status
}
