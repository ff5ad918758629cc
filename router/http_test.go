package router_test

import (
	"net/http"
	"strings"
	"testing"
	"time"

	healthpb "google.golang.org/grpc/health/grpc_health_v1"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/testutil/nettest"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router"
	"github.com/miruvor/miruvor/router/routertest/livetest"
)

func TestHTTPAndGRPCSeeTheSameData(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		h := livetest.Open(t, 16, router.Config{})
		h.Put(t, "from/grpc", "1")
		if status, body := h.HTTP(t, "GET", "/v1/kv/from%2Fgrpc", ""); status != http.StatusOK || body != "1" {
			t.Errorf("%d %s", status, body)
		}
		if status, body := h.HTTP(t, "PUT", "/v1/kv/from/http", "2"); status != http.StatusOK {
			t.Errorf("%d %s", status, body)
		}
		if got := h.Get(t, "from/http"); got != "2" {
			t.Error(got)
		}
		status, body := h.HTTP(t, "GET", "/v1/scan?prefix=from/", "")
		if status != http.StatusOK || !strings.Contains(body, `"from/grpc","value":"1"`) || !strings.Contains(body, `"from/http","value":"2"`) {
			t.Errorf("%d %s", status, body)
		}
		if status, body := h.HTTP(t, "PUT", "/v1/kv/"+strings.Repeat("k", 4097), ""); status != http.StatusRequestEntityTooLarge {
			t.Errorf("%d %s", status, body)
		}
		if status, body := h.HTTP(t, "GET", "/v1/scan?prefix=a&start=b", ""); status != http.StatusBadRequest {
			t.Errorf("%d %s", status, body)
		}
	})
}

// A timeout returns a deadline error, with an unknown outcome if the write may have taken
// effect.
func TestHTTPTimeouts(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		h := livetest.Open(t, 4, router.Config{})
		h.Play(func(ident.StoreID, *kvpb.Request, func() *kvpb.Response) (*kvpb.Response, bool) { return nil, true })
		if status, body := h.HTTP(t, "GET", "/v1/kv/k?timeout=100ms", ""); status != http.StatusGatewayTimeout ||
			!strings.Contains(body, `"refused","reason":"DEADLINE"`) {
			t.Errorf("%d %s", status, body)
		}
		if status, body := h.HTTP(t, "PUT", "/v1/kv/k?timeout=100ms", "v"); status != http.StatusGatewayTimeout ||
			!strings.Contains(body, `"unknown","reason":"DEADLINE_PASSED"`) {
			t.Errorf("%d %s", status, body)
		}
	})
}

// A stopping router reports not ready, keeps serving for a while, and drains every frontend.
func TestShutdownLosesNoRequest(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		h := livetest.Open(t, 4, router.Config{LeaveDelay: 3 * time.Second, StopTimeout: 10 * time.Second}) // time for all that is asked meanwhile
		// A store of the model does one thing at a time, so each call has its own.
		keys := livetest.KeysOfStores(h, 3)
		reached, release := make(chan struct{}, 2), make(chan struct{})
		h.Play(func(_ ident.StoreID, r *kvpb.Request, apply func() *kvpb.Response) (*kvpb.Response, bool) {
			if r.GetPut() == nil {
				return nil, false
			}
			reached <- struct{}{}
			<-release
			return apply(), true
		})
		type outcome struct {
			status int
			body   string
		}
		overHTTP, overGRPC := make(chan outcome, 1), make(chan error, 1)
		go func() {
			status, body := h.HTTP(t, "PUT", "/v1/kv/"+keys[0], "v")
			overHTTP <- outcome{status, body}
		}()
		<-reached
		go func() {
			_, err := h.KV.Put(livetest.Within(t, 10*time.Second), &kvpb.PutRequest{Key: []byte(keys[1]), Value: []byte("v")})
			overGRPC <- err
		}()
		<-reached
		stopped := make(chan error, 1)
		go func() { stopped <- h.Stop() }()
		waittest.Until(t, "the router says that it leaves", func() bool { return h.Router.Ready() != nil })
		if status, body := h.HTTP(t, "GET", "/v1/kv/"+keys[2], ""); status != http.StatusNotFound {
			t.Errorf("it does not serve on: %d %s", status, body)
		}
		if got := healthOf(t, h); got != healthpb.HealthCheckResponse_NOT_SERVING {
			t.Errorf("health while it leaves: %v", got)
		}
		waittest.Until(t, "the HTTP frontend is closed", func() bool {
			conn, err := nettest.Dial(t.Context(), h.Router.HTTPAddr())
			if err == nil {
				_ = conn.Close()
			}
			return err != nil
		})
		close(release)
		if got := <-overHTTP; got.status != http.StatusOK {
			t.Errorf("HTTP: %d %s", got.status, got.body)
		}
		if err := <-overGRPC; err != nil {
			t.Errorf("gRPC: %v", err)
		}
		if err := <-stopped; err != nil {
			t.Error(err)
		}
	})
}
