package rpc_test

import (
	"context"
	"fmt"
	"net"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/keepalive"

	"github.com/miruvor/miruvor/internal/net/callstream"
	"github.com/miruvor/miruvor/internal/testutil/nettest"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router"
	"github.com/miruvor/miruvor/router/routertest/livetest"
)

// deaf is a connection whose owner does not read from some moment on.
type deaf struct {
	net.Conn

	deaf   *atomic.Bool
	closed chan struct{}
	once   sync.Once
}

func (c *deaf) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	if c.deaf.Load() {
		<-c.closed
		return 0, net.ErrClosed
	}
	return n, err
}

func (c *deaf) Close() error {
	c.once.Do(func() { close(c.closed) })
	return c.Conn.Close()
}

// deafen connects somebody who can stop to read.
func deafen(t *testing.T, h *livetest.Fixture) (*grpc.ClientConn, *atomic.Bool) {
	t.Helper()
	is := &atomic.Bool{}
	options := append(callstream.DialOptions(insecure.NewCredentials()), grpc.WithContextDialer(func(ctx context.Context, addr string) (net.Conn, error) {
		c, err := nettest.Dial(ctx, addr)
		return &deaf{Conn: c, deaf: is, closed: make(chan struct{})}, err
	}))
	// It would not hear the reply to a keepalive ping, and hang up.
	options = append(options, grpc.WithKeepaliveParams(keepalive.ClientParameters{Time: time.Hour}))
	conn, err := grpc.NewClient("passthrough:///"+h.Router.Addr(), options...)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { conn.Close() })
	return conn, is
}

// Clients that do not read their responses hold bounded memory. Small responses continue, and
// large ones resume when those clients disconnect.
func TestUnreadResponsesAreBounded(t *testing.T) {
	const bound, value = 16 << 20, 1 << 20
	for name, ask := range map[string]func(context.Context, *grpc.ClientConn, string){
		"unary calls": func(ctx context.Context, conn *grpc.ClientConn, key string) {
			for range 24 {
				go func() { _, _ = kvpb.NewKVClient(conn).Get(ctx, &kvpb.GetRequest{Key: []byte(key)}) }()
			}
		},
		"streams": func(ctx context.Context, conn *grpc.ClientConn, key string) {
			for range 4 {
				stream, err := kvpb.NewKVClient(conn).Stream(ctx)
				if err != nil {
					return
				}
				for id := range uint64(6) {
					get := &kvpb.GetRequest{Key: []byte(key)}
					_ = stream.Send(&kvpb.Requests{Requests: []*kvpb.Request{{Id: id + 1, Call: &kvpb.Request_Get{Get: get}}}})
				}
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			waittest.InVirtualTime(t, func(t *testing.T) {
				h := livetest.Open(t, 4, router.Config{MaxHeldBytes: bound})
				h.Put(t, "large", strings.Repeat("v", value))
				large := func() error {
					_, err := h.KV.Get(livetest.Within(t, 10*time.Second), &kvpb.GetRequest{Key: []byte("large")})
					return err
				}
				conn, is := deafen(t, h)
				if _, err := kvpb.NewKVClient(conn).Get(livetest.Within(t, 10*time.Second), &kvpb.GetRequest{Key: []byte("gone")}); err != nil {
					t.Fatal(err)
				}
				is.Store(true)
				ctx, cancel := context.WithCancel(context.Background())
				defer cancel()
				ask(ctx, conn, "large")
				put := &kvpb.PutRequest{Key: []byte("large"), Value: []byte(strings.Repeat("w", value)), ReturnPrevious: true}
				waittest.Until(t, "a large answer is refused, and left out beside a write", func() bool {
					if now := h.Metric(t, "miruvor_router_unsent_response_bytes"); now > bound {
						t.Fatalf("%.0f bytes are held, %d may be", now, bound)
					}
					// Of those that were asked for at first some may have been turned
					// away for another reason, and there is room for one more.
					go func() { _, _ = kvpb.NewKVClient(conn).Get(ctx, &kvpb.GetRequest{Key: []byte("large")}) }()
					err := large()
					if kvpb.DetailOf(err).GetReason() != kvpb.Reason_REASON_BUSY || !strings.Contains(err.Error(), "have not read") {
						return false
					}
					got, err := h.KV.Put(livetest.Within(t, 10*time.Second), put)
					if err != nil || !got.Applied {
						t.Fatalf("a write beside it: %.100v, %v", got, err)
					}
					return got.Previous.GetValueOmitted()
				})
				h.WantServed(t)
				cancel()
				conn.Close()
				// The collector finds what a broken connection had queued, except for a message
				// that gRPC's reused buffers still point to. Requests that were in flight
				// can take the room once more, so the read is part of the condition.
				waittest.UntilNil(t, "there is room again", func() error {
					runtime.GC()
					if err := large(); err != nil {
						return err
					}
					if now := h.Metric(t, "miruvor_router_untaken_bytes"); now > 4*value {
						return fmt.Errorf("%.0f bytes are held", now)
					}
					return nil
				})
			})
		})
	}
}
