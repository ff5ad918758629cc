package rest

import (
	"bytes"
	"io"
	"net"
	"net/http"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus/testutil"

	"github.com/miruvor/miruvor/internal/testutil/nettest"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/api/calls"
	"github.com/miruvor/miruvor/shard/command"
)

// dial opens a connection and says something.
func dial(t *testing.T, h *fixture, says string) net.Conn {
	t.Helper()
	c, err := nettest.Dial(t.Context(), h.server.Addr())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	if _, err := io.WriteString(c, says); err != nil {
		t.Fatal(err)
	}
	return c
}

func (h *fixture) connections() float64 {
	return testutil.ToFloat64(h.server.http.Handler.(*handler).meter.connections)
}

func TestExcessClientIsRejected(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		h := open(t, Config{Port: calls.Port{MaxClients: 2}})
		first := dial(t, h, "")
		dial(t, h, "")
		waittest.Until(t, "both are counted", func() bool { return h.connections() == 2 })
		third := h.do("PUT", "/v1/kv/k", "v").want(t, http.StatusTooManyRequests)
		if third.reason() != "refused BUSY" || third.header.Get("Retry-After") != "1" {
			t.Errorf("%v %s", third.header, third.body)
		}
		if !strings.Contains(third.body, "2 HTTP connections, its maximum") || h.data.Len() > 0 {
			t.Errorf("%s, and %d rows", third.body, h.data.Len())
		}
		waittest.Until(t, "the third was closed", func() bool { return h.connections() == 2 })
		first.Close()
		waittest.Until(t, "the first was closed", func() bool { return h.connections() == 1 })
		h.do("PUT", "/v1/kv/k", "v").want(t, http.StatusOK)
	})
}

// A body that is announced but not sent blocks no other request.
func TestABodyReservesMemoryAsItArrives(t *testing.T) {
	h := open(t, Config{MaxValueBytes: 1 << 20, MaxBatchBytes: 1 << 20, MaxBodyBytes: 2 << 20, BodyTimeout: time.Minute})
	for range 10 {
		dial(t, h, "PUT /v1/kv/slow HTTP/1.1\r\nHost: x\r\nContent-Length: 1048576\r\n\r\nhalf")
	}
	waittest.Until(t, "all are connected", func() bool { return h.connections() == 10 })
	for range 5 {
		h.do("PUT", "/v1/kv/k", strings.Repeat("v", 1<<20)).want(t, http.StatusOK)
	}
	if h.data.Len() != 1 {
		t.Errorf("%d rows", h.data.Len())
	}
}

// A stalled or very slow body times out.
func TestStalledBodyTimesOut(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		h := open(t, Config{BodyTimeout: 100 * time.Millisecond})
		const head = "PUT /v1/kv/slow HTTP/1.1\r\nHost: x\r\nContent-Length: 1048576\r\n\r\n"
		if got := raw(t, h, head+strings.Repeat("v", 200<<10)); !strings.Contains(got, "did not arrive whole") {
			t.Errorf("%q", got)
		}
		trickle := dial(t, h, head)
		var sender sync.WaitGroup
		sender.Go(func() {
			for {
				if _, err := trickle.Write([]byte("v")); err != nil {
					return
				}
				time.Sleep(time.Millisecond) // it is slow on purpose
			}
		})
		answer := make([]byte, 1024)
		_ = trickle.SetReadDeadline(time.Now().Add(20 * time.Second))
		n, err := trickle.Read(answer)
		if err != nil || !bytes.Contains(answer[:n], []byte("did not arrive whole")) {
			t.Errorf("%q, %v", answer[:n], err)
		}
		trickle.Close()
		sender.Wait()
		if room := h.server.http.Handler.(*handler).budget; !room.TryAcquire(256 << 20) {
			t.Error("what was given up still takes room")
		}
	})
}

func TestTheReadTimeoutDoesNotLimitExecution(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		const arrives = 2 * time.Second
		h := open(t, Config{HeaderTimeout: arrives, ReadTimeout: arrives})
		h.hold = make(chan struct{})
		answers := make(chan got, 2)
		go func() { answers <- h.do("PUT", "/v1/kv/a", "v") }()
		go func() { answers <- h.do("DELETE", "/v1/kv/b", "") }()
		waittest.Until(t, "both calls are held", func() bool { return h.held.Load() == 2 })
		<-time.After(arrives + 100*time.Millisecond) // the time to arrive passes: that is what is asked about
		close(h.hold)
		for range 2 {
			(<-answers).want(t, http.StatusOK)
		}
	})
}

func TestAnEmptyBodySetsNoReadDeadline(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		const timeout = 50 * time.Millisecond
		h := open(t, Config{BodyTimeout: timeout})
		h.hold = make(chan struct{})
		answer := make(chan got, 1)
		go func() { answer <- h.do("PUT", "/v1/kv/k", "") }()
		waittest.Until(t, "the call is held", func() bool { return h.held.Load() == 1 })
		<-time.After(4 * timeout) // that is what is asked about
		close(h.hold)
		(<-answer).want(t, http.StatusOK)
	})
}

// Clients that do not read large values hold a bounded part of the memory, and
// small values are served beside them.
func TestUnreadValuesAreBounded(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		const large = 12 << 20 // more than the buffers of the kernel take
		h := open(t, Config{MaxBodyBytes: 4 * large})
		h.data.Put("large", strings.Repeat("v", command.MaxValue))
		h.gets = map[string]*kvpb.GetResponse{"large": {Found: true, Value: make([]byte, large)}} // more than a shard stores
		h.data.Put("small", "v")
		for range 8 {
			dial(t, h, "GET /v1/kv/large HTTP/1.1\r\nHost: x\r\n\r\n")
		}
		synctest.Wait() // there is no room left
		if got := h.do("GET", "/v1/kv/large", "").want(t, http.StatusTooManyRequests); got.reason() != "refused BUSY" {
			t.Error(got.body)
		}
		h.do("GET", "/read/large", "").want(t, http.StatusTooManyRequests)
		h.do("GET", "/v1/kv/small", "").want(t, http.StatusOK)
		got := h.do("POST", "/v1/batch", `{"operations":[{"op":"put","key":"k","value":"v"},{"op":"get","key":"large"}]}`).want(t, http.StatusOK)
		if !strings.Contains(got.body, "BUSY") || !h.data.Get("k").Found {
			t.Errorf("%.300s", got.body)
		}
		h.do("PUT", "/v1/kv/large", "v", "If-None-Match: *").want(t, http.StatusPreconditionFailed).says(t,
			`{"applied":false,"previous":{"key":"large","value_omitted":true,"version":"281474976710657"}}`)
	})
}

// A client that asks to close the connection gets the error even if its body is not read.
func TestARefusalArrivesDuringAnUpload(t *testing.T) {
	h := open(t, Config{MaxBatchBytes: 100 << 10})
	for _, size := range []int{100<<10 + 1, 4 << 20} {
		body := strings.Repeat("x", size)
		for range 20 {
			if got := h.do("POST", "/v1/batch", body).want(t, http.StatusRequestEntityTooLarge); got.reason() != "refused TOO_LARGE" {
				t.Fatalf("%s", got.body)
			}
		}
	}
}

func TestALongDefaultTimeoutRefusesNoRequest(t *testing.T) {
	h := open(t, Config{DefaultTimeout: 2 * maxTimeout})
	h.do("PUT", "/v1/kv/k", "v").want(t, http.StatusOK)
	h.do("PUT", "/v1/kv/k?timeout=11m", "v").want(t, http.StatusBadRequest)
}
