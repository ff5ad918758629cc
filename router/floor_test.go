package router_test

import (
	"context"
	"errors"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/internal/testutil/nettest"
	"github.com/miruvor/miruvor/internal/testutil/redistest"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/router"
	"github.com/miruvor/miruvor/router/routertest"
	"github.com/miruvor/miruvor/router/routertest/livetest"
)

// levelDriver is a placement driver that knows feature levels. It refuses ClusterStatus while it has no status.
type levelDriver struct {
	livetest.FixedPolicy
	shardsLevel     atomic.Uint32
	status          atomic.Pointer[pdpb.ClusterStatusResponse]
	asked, attached atomic.Int64
}

func newLevelDriver(c *routertest.Cluster, status *pdpb.ClusterStatusResponse) *levelDriver {
	d := &levelDriver{FixedPolicy: livetest.FixedPolicy{Placement: routertest.Placement{Cluster: c}}}
	d.status.Store(status)
	return d
}

func statusAt(phase string, at, newest level.Level) *pdpb.ClusterStatusResponse {
	return &pdpb.ClusterStatusResponse{Phase: phase, Level: &pdpb.LevelStatus{Level: uint32(at), NewestLevel: uint32(newest)}}
}

func (d *levelDriver) WatchRoutesAndAccess(ctx context.Context, apply func(*pdpb.RouteUpdate), enforce func(*pdpb.AccessPolicy)) error {
	enforce(&pdpb.AccessPolicy{ShardsLevel: d.shardsLevel.Load()})
	return d.WatchRoutes(ctx, apply)
}

func (d *levelDriver) ClusterStatus(context.Context) (*pdpb.ClusterStatusResponse, error) {
	d.asked.Add(1)
	if s := d.status.Load(); s != nil {
		return s, nil
	}
	return nil, status.Error(codes.PermissionDenied, "give a certificate")
}

func (d *levelDriver) AttachRouter(ctx context.Context, self *pdpb.RouterReport) error {
	d.attached.Add(1)
	return d.FixedPolicy.AttachRouter(ctx, self)
}

func serveWithLevels(t *testing.T, shardsLevel level.Level, status *pdpb.ClusterStatusResponse) (*livetest.Fixture, *levelDriver) {
	h := &livetest.Fixture{Cluster: routertest.New(t, 3, 1)}
	d := newLevelDriver(h.Cluster, status)
	d.shardsLevel.Store(uint32(shardsLevel))
	h.Serve(t, router.Config{Placement: d})
	return h, d
}

func (d *levelDriver) wantServing(t *testing.T, h *livetest.Fixture) {
	t.Helper()
	waittest.UntilNil(t, "the router is ready", h.Router.Ready)
	waittest.Until(t, "the router attaches", func() bool { return d.attached.Load() == 1 })
	h.WantServed(t)
}

func (d *levelDriver) wantWaiting(t *testing.T, h *livetest.Fixture, reason string) {
	t.Helper()
	waittest.Until(t, "the router has asked three times", func() bool { return d.asked.Load() >= 3 })
	if err := h.Router.Ready(); err == nil || !strings.Contains(err.Error(), reason) {
		t.Errorf("the readiness is %v", err)
	}
	_, err := h.KV.Get(t.Context(), &kvpb.GetRequest{Key: []byte("k")})
	if got := livetest.ReasonOf(t, err); got != kvpb.Reason_REASON_NOT_READY || d.attached.Load() != 0 {
		t.Errorf("a request gets %v, and the router has attached %d times", got, d.attached.Load())
	}
}

func TestARouterExitsBelowTheFloorWithoutAttaching(t *testing.T) {
	for name, status := range map[string]*pdpb.ClusterStatusResponse{
		"a driver that does not support the floor": statusAt("running", level.Oldest-1, level.Oldest-1),
		"such a driver without stores":             statusAt("waiting for stores", 0, level.Oldest-1),
		"a driver without levels":                  {Phase: "running"},
		"a cluster that was not raised":            statusAt("running", level.Oldest-1, level.Oldest),
	} {
		t.Run(name, func(t *testing.T) {
			waittest.InVirtualTime(t, func(t *testing.T) {
				d := newLevelDriver(routertest.New(t, 3, 1), status)
				r, err := router.New(router.Config{
					Placement: d, Addr: "127.0.0.1:0", RedisAddr: router.Off, HTTPAddr: router.Off, MetricsAddr: "127.0.0.1:0",
					Listen: nettest.Listen, Dial: nettest.Dial, LeaveDelay: time.Minute,
				})
				if err != nil {
					t.Fatal(err)
				}
				began := time.Now()
				err = r.Run(livetest.Within(t, time.Hour))
				if !errors.Is(err, level.ErrBelowFloor) || d.attached.Load() != 0 || time.Since(began) >= time.Minute {
					t.Errorf("the router has attached %d times, and ends after %v with %v", d.attached.Load(), time.Since(began), err)
				}
			})
		})
	}
}

func TestARouterNeedsNoStatusIfAllShardsAreAtTheFloor(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		h, d := serveWithLevels(t, level.Oldest, nil)
		d.wantServing(t, h)
		if d.asked.Load() != 0 {
			t.Error("the router has asked for the status")
		}
	})
}

func TestARouterServesAtTheFloorWhileShardsHaveNotReported(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		h, d := serveWithLevels(t, 0, statusAt("taking over", level.Oldest, level.Oldest))
		d.wantServing(t, h)
		if d.asked.Load() != 1 {
			t.Errorf("the router has asked for the status %d times", d.asked.Load())
		}
	})
}

func TestARouterWaitsUntilTheClusterHasALevel(t *testing.T) {
	for _, phase := range []string{"waiting for stores", "taking over"} {
		t.Run(phase, func(t *testing.T) {
			waittest.InVirtualTime(t, func(t *testing.T) {
				h, d := serveWithLevels(t, 0, statusAt(phase, 0, level.Oldest))
				d.wantWaiting(t, h, phase)
				d.status.Store(statusAt("running", level.Oldest, level.Oldest))
				d.wantServing(t, h)
			})
		})
	}
}

func TestARouterThatMayNotReadTheStatusWaitsForTheShardsLevel(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		h, d := serveWithLevels(t, 0, nil)
		d.wantWaiting(t, h, "give a certificate")
		d.shardsLevel.Store(uint32(level.Oldest))
		d.wantServing(t, h)
	})
}

func TestShardsBelowTheFloorOnlyDelayClients(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		b := openBank(t, router.Config{})
		redis := redistest.Dial(t, b.Router.RedisAddr())
		wantReply := func(want string, args ...string) error {
			if got := redis.Do(args...); !strings.Contains(got, want) {
				return errors.New(got)
			}
			return nil
		}
		for name, call := range map[string]func() error{
			"a get":                     func() error { _, err := b.KV.Get(t.Context(), &kvpb.GetRequest{Key: []byte(b.from)}); return err },
			"a put":                     func() error { return wantReply("OK", "set", "k", "v") },
			"a scan":                    func() error { _, err := b.Scan(t, &kvpb.ScanRequest{}); return err },
			"a transaction over shards": func() error { _, err := b.KV.Txn(t.Context(), transferOf(b.from, b.to)); return err },
			"a script": func() error {
				return wantReply("done", "eval", "redis.call('incr', KEYS[1]); redis.call('incr', KEYS[2]); return 'done'", "2", b.from, b.to)
			},
		} {
			synctest.Wait()
			raised := time.Now().Add(2 * time.Second)
			b.Play(func(ident.StoreID, *kvpb.Request, func() *kvpb.Response) (*kvpb.Response, bool) {
				return routertest.Refuse(kvpb.Detail(kvpb.Reason_REASON_BUSY, "the shard is rising to the floor")), time.Now().Before(raised)
			})
			if err := call(); err != nil || time.Now().Before(raised) || time.Since(raised) > time.Second {
				t.Errorf("%s ends %v after the raise with %v", name, time.Since(raised), err)
			}
		}
	})
}
