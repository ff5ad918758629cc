package router_test

import (
	"io"
	"net/http"
	"net/http/httptest"
	"runtime"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/testutil/nettest"
	"github.com/miruvor/miruvor/internal/testutil/redistest"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/router"
	"github.com/miruvor/miruvor/router/routertest/livetest"
)

// preface is how an HTTP/2 client begins, with empty settings.
const preface = "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\x00\x00\x00\x04\x00\x00\x00\x00\x00"

// idlers opens connections that say something and then nothing more.
func idlers(t *testing.T, addr, says string, n int) {
	t.Helper()
	for range n {
		c, err := nettest.Dial(t.Context(), addr)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { c.Close() })
		if _, err := io.WriteString(c, says); err != nil {
			t.Fatal(err)
		}
	}
}

// memoryInUse is what the process has in use.
func memoryInUse() int64 {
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
	memoryInUse() // empties the buffer pools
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
	h := livetest.Open(t, 4, router.Config{DefaultTimeout: time.Minute})
	plain := plainConnection(t)
	for _, frontend := range []struct {
		name, addr, says, gauge string
		connections             int
		each                    int64
	}{
		{"Redis", h.Router.RedisAddr(), redistest.Encode("ping"), "miruvor_router_redis_clients", n, 2 * plain},
		{"HTTP", h.Router.HTTPAddr(), "GET /v1/kv/gone HTTP/1.1\r\nHost: x\r\n\r\n", "miruvor_router_http_connections", n, 4 * plain},
		{"gRPC", h.Router.Addr(), preface, "miruvor_router_grpc_connections", n / 5, 9 * plain},
	} {
		t.Run(frontend.name, func(t *testing.T) {
			h.WantServed(t)
			before := memoryInUse()
			idlers(t, frontend.addr, frontend.says, frontend.connections)
			waittest.Until(t, "all are there", func() bool { return h.Metric(t, frontend.gauge) >= float64(frontend.connections) })
			h.WantServed(t)
			each := (memoryInUse() - before) / int64(frontend.connections)
			t.Logf("%d connections take %.1f KiB each, of %d allowed", frontend.connections, float64(each)/1024, frontend.each>>10)
			if each > frontend.each {
				t.Errorf("an idle connection takes %d bytes, a plain one %d", each, plain)
			}
		})
	}
}

// An incomplete request blocks no other client.
func TestPartialRequestsBlockNoOtherClient(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		h := livetest.Open(t, 4, router.Config{})
		for addr, half := range map[string][]string{
			h.Router.RedisAddr(): {"*3\r\n$3\r\nset\r\n$1\r\na\r\n$4194304\r\nhalf", "*2147483647\r\n$1", "PIN"},
			h.Router.HTTPAddr():  {"PUT /v1/kv/a HTTP/1.1\r\nHost: x\r\nContent-Length: 4194304\r\n\r\nhalf", "GET /v1/kv/a HT", ""},
			h.Router.Addr():      {"PRI * HT", preface[:28], preface + "\x00\xff\xff\x01\x04\x00\x00\x00\x01half"},
		} {
			for _, says := range half {
				idlers(t, addr, says, 100)
			}
		}
		began := time.Now()
		h.WantServed(t)
		if took := time.Since(began); took > time.Second {
			t.Errorf("the other clients have waited %v", took)
		}
	})
}
