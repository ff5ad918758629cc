package hedge_test

import (
	"context"
	"errors"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/connectivity"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/health"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/test/bufconn"

	"github.com/miruvor/miruvor/internal/net/dial"
	"github.com/miruvor/miruvor/internal/net/hedge"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
)

// All times are virtual.
const (
	silent  = time.Hour
	refused = -time.Second
)

// scene is a server behind a balancer.
type scene struct {
	*hedge.Conn
	dialed, pending atomic.Int32
	slow            atomic.Bool // the server answers no call
}

// newScene lets each attempt to connect take its delay. The last one repeats.
func newScene(t *testing.T, delays ...time.Duration) *scene {
	s, listener := &scene{}, bufconn.Listen(1<<16)
	server := grpc.NewServer(grpc.UnaryInterceptor(func(ctx context.Context, r any, _ *grpc.UnaryServerInfo, next grpc.UnaryHandler) (any, error) {
		if s.slow.Load() {
			<-t.Context().Done()
		}
		return next(ctx, r)
	}))
	healthpb.RegisterHealthServer(server, health.NewServer())
	go server.Serve(listener)
	t.Cleanup(server.Stop)
	balancer := dial.Func(func(ctx context.Context, _ string) (net.Conn, error) {
		s.pending.Add(1)
		defer s.pending.Add(-1)
		delay := delays[min(int(s.dialed.Add(1)), len(delays))-1]
		if delay == refused {
			return nil, errors.New("connection refused")
		}
		select {
		case <-time.After(delay):
			return listener.DialContext(ctx)
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	})
	var err error
	s.Conn, err = hedge.New("passthrough:///balancer", balancer.Option(),
		grpc.WithTransportCredentials(insecure.NewCredentials()), dial.Reconnect(20*time.Millisecond, 200*time.Millisecond))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { s.Close() })
	return s
}

func call(t *testing.T, conn grpc.ClientConnInterface) error {
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
	defer cancel()
	_, err := healthpb.NewHealthClient(conn).Check(ctx, &healthpb.HealthCheckRequest{})
	return err
}

func TestTheFirstAttemptThatSucceedsWins(t *testing.T) {
	for name, c := range map[string]struct {
		delays []time.Duration
		took   time.Duration
		dialed int32
	}{
		"a healthy server":               {[]time.Duration{0}, 0, 1},
		"three silent attempts":          {[]time.Duration{silent, silent, silent, 0}, time.Second, 4},
		"silence after a refusal":        {[]time.Duration{refused, silent, 0}, 250 * time.Millisecond, 3},
		"a slow server":                  {[]time.Duration{9 * time.Second}, 9 * time.Second, 8},
		"a slow server that is now full": {[]time.Duration{3 * time.Second, refused}, 3 * time.Second, 5},
	} {
		waittest.InVirtualTime(t, func(t *testing.T) {
			const pause = 10 * time.Millisecond
			s, began := newScene(t, c.delays...), time.Now()
			for call(t, s) != nil && time.Since(began) < time.Minute {
				time.Sleep(pause) // of virtual time
			}
			if took := time.Since(began); took > c.took+pause {
				t.Errorf("%s: connected after %v, want %v", name, took, c.took)
			}
			synctest.Wait()
			pending := s.pending.Load()
			time.Sleep(time.Minute) // of virtual time
			if s.dialed.Load() != c.dialed || pending != 0 {
				t.Errorf("%s: %d attempts, want %d; %d went on", name, s.dialed.Load(), c.dialed, pending)
			}
		})
	}
}

func TestCallersShareABoundedSearch(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		s := newScene(t, silent)
		for range 600 {
			go call(t, s)
			time.Sleep(100 * time.Millisecond) // of virtual time
			synctest.Wait()
			if n := s.pending.Load(); n > 8 {
				t.Fatalf("%d attempts at once", n)
			}
		}
		s.Close()
		synctest.Wait()
		if err := call(t, s); err == nil || s.pending.Load() != 0 {
			t.Errorf("after Close: %v, and %d attempts", err, s.pending.Load())
		}
	})
}

func TestOnlyAcquireLeavesASlowConnectionEarly(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		s := newScene(t, 7*time.Second)
		if _, err := s.Acquire(t.Context()); err == nil {
			t.Error("Acquire has waited for the connection")
		}
		if err := call(t, s); err != nil {
			t.Error(err)
		}
	})
}

func TestARefusalIsReportedAtOnce(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		began := time.Now()
		if err := call(t, newScene(t, refused)); err == nil || !strings.Contains(err.Error(), "refused") || time.Since(began) > 0 {
			t.Errorf("after %v: %v", time.Since(began), err)
		}
	})
}

func TestATimeoutReplacesTheChannelOnlyForNewCalls(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		s := newScene(t, 0)
		ctx, release := context.WithCancel(t.Context())
		defer release()
		old, _ := s.Acquire(ctx)
		s.slow.Store(true)
		call(t, s)
		s.slow.Store(false)
		if err := errors.Join(call(t, s), call(t, old)); err != nil || s.dialed.Load() != 2 {
			t.Fatalf("%d connections: %v", s.dialed.Load(), err)
		}
		release()
		synctest.Wait()
		if state := old.GetState(); state != connectivity.Shutdown {
			t.Errorf("without users the old channel is %v", state)
		}
	})
}

func TestABusyServerGetsFewerSpareAttemptsUntilItIsQuickAgain(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		const busy = 3 * time.Second
		s := newScene(t, busy, busy, busy, busy, busy, busy, busy, 0, silent, 0)
		for n, want := range []struct {
			took   time.Duration
			dialed int32
		}{{busy, 5}, {busy, 7}, {0, 8}, {250 * time.Millisecond, 10}} {
			began := time.Now()
			if err := call(t, s); err != nil || time.Since(began) != want.took || s.dialed.Load() != want.dialed {
				t.Fatalf("connection %d took %v, with %d attempts so far, want %v: %v", n, time.Since(began), s.dialed.Load(), want, err)
			}
			s.slow.Store(true)
			call(t, s) // Its timeout replaces the channel.
			s.slow.Store(false)
		}
	})
}
