package router_test

import (
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	healthpb "google.golang.org/grpc/health/grpc_health_v1"
	reflectionpb "google.golang.org/grpc/reflection/grpc_reflection_v1"

	"github.com/miruvor/miruvor/internal/testutil/redistest"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/router"
	"github.com/miruvor/miruvor/router/routertest"
	"github.com/miruvor/miruvor/router/routertest/livetest"
)

// A router without routes says so on every frontend, and does not exit.
func TestNotReady(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		h := &livetest.Fixture{}
		h.Serve(t, router.Config{Placement: routertest.Unreachable{}})
		ctx := livetest.Within(t, 10*time.Second)
		_, err := h.KV.Get(ctx, &kvpb.GetRequest{Key: []byte("k")})
		if livetest.ReasonOf(t, err) != kvpb.Reason_REASON_NOT_READY {
			t.Error(err)
		}
		scan, err := h.KV.Scan(ctx, &kvpb.ScanRequest{})
		if err == nil {
			_, err = scan.Recv()
		}
		if livetest.ReasonOf(t, err) != kvpb.Reason_REASON_NOT_READY {
			t.Error(err)
		}
		if _, err := pdpb.NewDiscoveryClient(h.Conn).Discover(ctx, &pdpb.DiscoverRequest{}); err == nil {
			t.Error("Discover answers without knowing anything")
		}
		if got := redistest.Dial(t, h.Router.RedisAddr()).Do("ping"); !strings.HasPrefix(got, "-LOADING ") {
			t.Errorf("PING: %q", got)
		}
		if status, body := livetest.StatusPage(t, h, "/readyz"); status != http.StatusServiceUnavailable || !strings.Contains(body, "connection refused") {
			t.Errorf("/readyz: %d %s", status, body)
		}
		if got := healthOf(t, h); got != healthpb.HealthCheckResponse_NOT_SERVING {
			t.Errorf("health: %v", got)
		}
	})
}

func TestFrontends(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		h := livetest.Open(t, 4, router.Config{})
		h.Put(t, "k", "v")
		ctx := livetest.Within(t, 10*time.Second)
		found, err := pdpb.NewDiscoveryClient(h.Conn).Discover(ctx, &pdpb.DiscoverRequest{})
		if err != nil || found.Cluster != 7 || len(found.Pds) != 1 {
			t.Errorf("discover: %v %v", found, err)
		}
		if got := healthOf(t, h); got != healthpb.HealthCheckResponse_SERVING {
			t.Errorf("health: %v", got)
		}
		if status, body := livetest.StatusPage(t, h, "/readyz"); status != http.StatusOK {
			t.Errorf("/readyz: %d %s", status, body)
		}
		synctest.Wait()
		if _, body := livetest.StatusPage(t, h, "/metrics"); !strings.Contains(body, `miruvor_router_requests_total{call="put",outcome="ok"} 1`) {
			t.Error("the metrics do not know the put")
		}
		stream, err := reflectionpb.NewServerReflectionClient(h.Conn).ServerReflectionInfo(ctx)
		if err != nil {
			t.Fatal(err)
		}
		_ = stream.Send(&reflectionpb.ServerReflectionRequest{MessageRequest: &reflectionpb.ServerReflectionRequest_ListServices{}})
		if list, err := stream.Recv(); err != nil || !strings.Contains(list.String(), "miruvor.kv.v1.KV") {
			t.Errorf("reflection: %v %v", list, err)
		}
		_ = stream.CloseSend()
	})
}

func healthOf(t *testing.T, h *livetest.Fixture) healthpb.HealthCheckResponse_ServingStatus {
	t.Helper()
	got, err := healthpb.NewHealthClient(h.Conn).Check(livetest.Within(t, 5*time.Second), &healthpb.HealthCheckRequest{})
	if err != nil {
		t.Fatal(err)
	}
	return got.Status
}
