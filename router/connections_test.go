package router_test

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/keepalive"

	"github.com/miruvor/miruvor/internal/net/callstream"
	"github.com/miruvor/miruvor/internal/testutil/redistest"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router"
)

// preface is how an HTTP/2 client begins, with empty settings.
const preface = "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\x00\x00\x00\x04\x00\x00\x00\x00\x00"

// served checks that every frontend still serves other clients.
func (h *fixture) served(t *testing.T) {
	t.Helper()
	h.put(t, "k", "v")
	if status, body := h.web(t, "GET", "/v1/kv/k", ""); status != http.StatusOK || body != "v" {
		t.Errorf("over HTTP: %d %s", status, body)
	}
	c := redistest.Dial(t, h.router.RedisAddr())
	defer c.Close()
	if got := c.Do("get", "k"); got != "$1\r\nv\r\n" {
		t.Errorf("over Redis: %q", got)
	}
}

// idlers opens connections that say something and then nothing more.
func idlers(t *testing.T, addr, says string, n int) {
	t.Helper()
	for range n {
		c, err := net.Dial("tcp", addr)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { c.Close() })
		if _, err := io.WriteString(c, says); err != nil {
			t.Fatal(err)
		}
	}
}

// memory is what the process has in use.
func memory() int64 {
	runtime.GC()
	runtime.GC() // what the first one finalized
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return int64(m.HeapInuse + m.StackInuse)
}

// room is how many connections this process can hold both ends of.
func room(t *testing.T, wanted int) int {
	var limit syscall.Rlimit
	if err := syscall.Getrlimit(syscall.RLIMIT_NOFILE, &limit); err != nil {
		t.Fatal(err)
	}
	limit.Cur = limit.Max
	_ = syscall.Setrlimit(syscall.RLIMIT_NOFILE, &limit) // or as many as there are
	if most := (int(min(limit.Cur, 1<<20)) - 500) / 2; most < wanted {
		t.Logf("%d files may be open: %d connections instead of %d", limit.Cur, most, wanted)
		return most
	}
	return wanted
}

// plainConnection is the memory that this Go version, on this machine, allocates
// for a connection to a bare net/http server. Other activity can only raise it.
func plainConnection(t *testing.T) int64 {
	const n = 100
	var served atomic.Int32
	bare := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { served.Add(1) }))
	t.Cleanup(bare.Close)
	memory() // empties the buffer pools
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	idlers(t, bare.Listener.Addr().String(), "GET / HTTP/1.1\r\nHost: x\r\n\r\n", n)
	waittest.Until(t, "all are served", func() bool { return served.Load() == n })
	runtime.ReadMemStats(&after)
	return int64(after.TotalAlloc-before.TotalAlloc) / n
}

// Idle connections cost a small multiple of a plain one and delay no other client. Both ends
// and the stacks are counted, so the bounds are generous.
func TestIdleConnectionsCostLittle(t *testing.T) {
	n := room(t, 10_000)
	if testing.Short() {
		n = 500
	}
	h := open(t, 4, router.Config{})
	plain := plainConnection(t)
	for _, frontend := range []struct {
		name, addr, says, gauge string
		connections             int
		each                    int64
	}{
		{"Redis", h.router.RedisAddr(), redistest.Encode("ping"), "miruvor_router_redis_clients", n, 2 * plain},
		{"HTTP", h.router.HTTPAddr(), "GET /v1/kv/gone HTTP/1.1\r\nHost: x\r\n\r\n", "miruvor_router_http_connections", n, 4 * plain},
		{"gRPC", h.router.Addr(), preface, "miruvor_router_grpc_connections", n / 5, 9 * plain},
	} {
		t.Run(frontend.name, func(t *testing.T) {
			h.served(t)
			before := memory()
			idlers(t, frontend.addr, frontend.says, frontend.connections)
			waittest.Until(t, "all are there", func() bool { return h.metric(t, frontend.gauge) >= float64(frontend.connections) })
			h.served(t)
			each := (memory() - before) / int64(frontend.connections)
			t.Logf("%d connections take %.1f KiB each, of %d allowed", frontend.connections, float64(each)/1024, frontend.each>>10)
			if each > frontend.each {
				t.Errorf("an idle connection takes %d bytes, a plain one %d", each, plain)
			}
		})
	}
}

// An incomplete request blocks no other client.
func TestPartialRequestsBlockNoOtherClient(t *testing.T) {
	h := open(t, 4, router.Config{})
	for addr, half := range map[string][]string{
		h.router.RedisAddr(): {"*3\r\n$3\r\nset\r\n$1\r\na\r\n$4194304\r\nhalf", "*2147483647\r\n$1", "PIN"},
		h.router.HTTPAddr():  {"PUT /v1/kv/a HTTP/1.1\r\nHost: x\r\nContent-Length: 4194304\r\n\r\nhalf", "GET /v1/kv/a HT", ""},
		h.router.Addr():      {"PRI * HT", preface[:28], preface + "\x00\xff\xff\x01\x04\x00\x00\x00\x01half"},
	} {
		for _, says := range half {
			idlers(t, addr, says, 100)
		}
	}
	h.served(t)
}

func TestExcessGRPCClientIsRejected(t *testing.T) {
	h := open(t, 4, router.Config{MaxClients: 1})
	h.put(t, "k", "v")
	another, err := grpc.NewClient(h.router.Addr(), callstream.DialOptions(insecure.NewCredentials())...)
	if err != nil {
		t.Fatal(err)
	}
	defer another.Close()
	_, err = kvpb.NewKVClient(another).Get(within(t, 10*time.Second), &kvpb.GetRequest{Key: []byte("k")})
	if reasonOf(t, err) != kvpb.Reason_REASON_BUSY || !strings.Contains(err.Error(), "1 gRPC connections, its maximum") {
		t.Fatal(err)
	}
	h.conn.Close()
	waittest.Until(t, "there is room again", func() bool {
		_, err := kvpb.NewKVClient(another).Get(within(t, time.Second), &kvpb.GetRequest{Key: []byte("k")})
		return err == nil
	})
}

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
func (h *fixture) deafen(t *testing.T) (*grpc.ClientConn, *atomic.Bool) {
	t.Helper()
	is := &atomic.Bool{}
	options := append(callstream.DialOptions(insecure.NewCredentials()), grpc.WithContextDialer(func(ctx context.Context, addr string) (net.Conn, error) {
		c, err := (&net.Dialer{}).DialContext(ctx, "tcp", addr)
		return &deaf{Conn: c, deaf: is, closed: make(chan struct{})}, err
	}))
	// It would not hear the reply to a keepalive ping, and hang up in a slow run.
	options = append(options, grpc.WithKeepaliveParams(keepalive.ClientParameters{Time: time.Hour}))
	conn, err := grpc.NewClient("passthrough:///"+h.router.Addr(), options...)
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
			h := open(t, 4, router.Config{MaxHeldBytes: bound})
			h.put(t, "large", strings.Repeat("v", value))
			large := func() error {
				_, err := h.kv.Get(within(t, 10*time.Second), &kvpb.GetRequest{Key: []byte("large")})
				return err
			}
			conn, is := h.deafen(t)
			if _, err := kvpb.NewKVClient(conn).Get(within(t, 10*time.Second), &kvpb.GetRequest{Key: []byte("gone")}); err != nil {
				t.Fatal(err)
			}
			is.Store(true)
			ctx, cancel := context.WithCancel(context.Background())
			defer cancel()
			ask(ctx, conn, "large")
			put := &kvpb.PutRequest{Key: []byte("large"), Value: []byte(strings.Repeat("w", value)), ReturnPrevious: true}
			waittest.Until(t, "a large answer is refused, and left out beside a write", func() bool {
				if now := h.metric(t, "miruvor_router_unsent_response_bytes"); now > bound {
					t.Fatalf("%.0f bytes are held, %d may be", now, bound)
				}
				// Of those that were asked for at first some may have been turned
				// away for another reason, and there is room for one more.
				go func() { _, _ = kvpb.NewKVClient(conn).Get(ctx, &kvpb.GetRequest{Key: []byte("large")}) }()
				err := large()
				if kvpb.DetailOf(err).GetReason() != kvpb.Reason_REASON_BUSY || !strings.Contains(err.Error(), "have not read") {
					return false
				}
				got, err := h.kv.Put(within(t, 10*time.Second), put)
				if err != nil || !got.Applied {
					t.Fatalf("a write beside it: %.100v, %v", got, err)
				}
				return got.Previous.GetValueOmitted()
			})
			h.served(t)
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
				if now := h.metric(t, "miruvor_router_untaken_bytes"); now > 4*value {
					return fmt.Errorf("%.0f bytes are held", now)
				}
				return nil
			})
		})
	}
}
