package router_test

import (
	"context"
	"log/slog"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc/codes"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/status"

	"github.com/miruvor/miruvor/internal/testutil/redistest"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/router"
	"github.com/miruvor/miruvor/router/routertest"
	"github.com/miruvor/miruvor/router/routertest/livetest"
)

// failingDriver is a placement driver whose streams end with an error while one is set.
type failingDriver struct {
	livetest.FixedPolicy
	failure atomic.Pointer[error]
}

func (d *failingDriver) WatchRoutesAndAccess(ctx context.Context, apply func(*pdpb.RouteUpdate), enforce func(*pdpb.AccessPolicy)) error {
	return d.stream(ctx, func(ctx context.Context) error { return d.FixedPolicy.WatchRoutesAndAccess(ctx, apply, enforce) })
}

func (d *failingDriver) AttachRouter(ctx context.Context, self *pdpb.RouterReport) error {
	err := d.stream(ctx, func(ctx context.Context) error { return d.FixedPolicy.AttachRouter(ctx, self) })
	if status.Code(err) == codes.Unavailable { // the real client keeps trying
		<-ctx.Done()
	}
	return err
}

func (d *failingDriver) stream(ctx context.Context, serve func(context.Context) error) error {
	if err := d.failure.Load(); err != nil {
		return *err
	}
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	go func() { cancel(serve(ctx)) }()
	for tick := time.Tick(time.Second); d.failure.Load() == nil; {
		select {
		case <-tick:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
	return *d.failure.Load()
}

// readiness is a router with a failingDriver and a log.
type readiness struct {
	*livetest.Fixture
	driver  failingDriver
	logFile string
}

func openReadiness(t *testing.T, failure *error) *readiness {
	r := &readiness{Fixture: &livetest.Fixture{Cluster: routertest.New(t, 3, 1)}, logFile: filepath.Join(t.TempDir(), "log")}
	r.driver.FixedPolicy = livetest.FixedPolicy{Placement: routertest.Placement{Cluster: r.Cluster}, Policy: &pdpb.AccessPolicy{Revision: 7}}
	r.driver.failure.Store(failure)
	log, err := os.Create(r.logFile)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = log.Close() })
	r.Serve(t, router.Config{Placement: &r.driver, Log: slog.New(slog.NewTextHandler(log, nil))})
	return r
}

func (r *readiness) wantReady(t *testing.T) {
	t.Helper()
	waittest.UntilNil(t, "the router is ready", r.Router.Ready)
	synctest.Wait()
	if got := healthOf(t, r.Fixture); got != healthpb.HealthCheckResponse_SERVING {
		t.Errorf("the health check says %v", got)
	}
	r.WantServed(t)
}

// wantUnready checks that the router gives the reason in every place.
func (r *readiness) wantUnready(t *testing.T, reason string) {
	t.Helper()
	waittest.Until(t, "the router is not ready", func() bool { return r.Router.Ready() != nil })
	synctest.Wait()
	code, page := livetest.StatusPage(t, r.Fixture, "/readyz")
	if got := healthOf(t, r.Fixture); got != healthpb.HealthCheckResponse_NOT_SERVING || code != http.StatusServiceUnavailable {
		t.Errorf("the health check says %v, and /readyz %d", got, code)
	}
	_, err := r.KV.Get(t.Context(), &kvpb.GetRequest{Key: []byte("k")})
	if got := livetest.ReasonOf(t, err); got != kvpb.Reason_REASON_NOT_READY {
		t.Errorf("a request gets %v", got)
	}
	_, body := r.HTTP(t, "GET", "/v1/kv/k", "")
	logged, _ := os.ReadFile(r.logFile)
	_, loggedCause, _ := strings.Cut(string(logged), "refusing all clients")
	for place, text := range map[string]string{
		"/readyz": page, "gRPC": err.Error(), "HTTP": body, "the log": loggedCause, "Redis": redistest.Dial(t, r.Router.RedisAddr()).Do("get", "k"),
	} {
		if !strings.Contains(text, reason) {
			t.Errorf("%s says %q", place, text)
		}
	}
}

func TestARefusedRouterIsUnreadyAndSaysWhy(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		refusal := status.Error(codes.FailedPrecondition, "this router is too old")
		r := openReadiness(t, &refusal)
		r.wantUnready(t, "too old")
		if _, err := pdpb.NewDiscoveryClient(r.Conn).Discover(t.Context(), &pdpb.DiscoverRequest{}); !strings.Contains(status.Convert(err).Message(), "too old") {
			t.Errorf("a client that looks for the cluster gets %v", err)
		}
		r.driver.failure.Store(nil)
		r.wantReady(t)
		r.driver.failure.Store(&refusal) // now it has routes
		r.wantUnready(t, "too old")
	})
}

func TestACutOffRouterServesUntilTheStoresShowThatItMissesAChange(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		r := openReadiness(t, nil)
		r.wantReady(t)
		r.driver.failure.Store(new(status.Error(codes.Unavailable, "no route to host")))
		announce := func(revision uint64, seconds int) {
			for range seconds {
				time.Sleep(time.Second) // virtual time
				r.AnnouncePolicy(revision)
			}
		}
		announce(7, 15)
		announce(8, 11)
		r.wantReady(t)
		announce(8, 1)
		r.wantUnready(t, "has missed a change")
		r.driver.Policy = &pdpb.AccessPolicy{Revision: 8}
		r.driver.failure.Store(nil)
		r.wantReady(t)
	})
}
