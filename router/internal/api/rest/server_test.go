package rest

import (
	"bufio"
	"bytes"
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/testutil"

	"github.com/miruvor/miruvor/internal/testutil/nettest"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/kvpb"
)

// Every reason maps to its status in the table and keeps its message.
func TestReasons(t *testing.T) {
	h := open(t, Config{})
	for _, row := range kvpb.Rows() {
		d := kvpb.Detail(row.Reason, "as the test says")
		d.Shard, d.Store, d.Term, d.RetryAfterMs = 17, 2, 4, 1500
		h.fail = kvpb.Error(d)
		got := h.do("PUT", "/v1/kv/k", "v").want(t, row.HTTP)
		got.says(t, fmt.Sprintf(`{"error":{"kind":%q,"reason":%q,"message":"as the test says","shard":17,"store":2,"term":4,"retry_after_ms":1500}}`,
			row.Kind.Word(), row.Name()))
		if got.header.Get("Retry-After") != "2" {
			t.Errorf("%s: retry after %q", row.Name(), got.header.Get("Retry-After"))
		}
	}
	h.fail = context.Canceled
	h.do("PUT", "/v1/kv/k", "v").want(t, http.StatusGatewayTimeout)
}

func TestUnknownRoutesAndMethodsReturnErrors(t *testing.T) {
	h := open(t, Config{})
	h.do("GET", "/v2/kv/k", "").want(t, http.StatusNotFound)
	h.do("GET", "/v1/scan/", "").want(t, http.StatusNotFound)
	got := h.do("POST", "/v1/kv/k", "").want(t, http.StatusMethodNotAllowed)
	if got.reason() != "refused INVALID_ARGUMENT" || got.header.Get("Allow") != "DELETE, GET, HEAD, PUT" {
		t.Errorf("%v %s", got.header, got.body)
	}
	h.do("GET", "/v1/kv/", "").want(t, http.StatusBadRequest) // the empty key
}

func TestCrossOriginWritesAreRefused(t *testing.T) {
	h := open(t, Config{})
	h.do("POST", "/write/k/v", "", "Sec-Fetch-Site: cross-site").want(t, http.StatusForbidden)
	h.do("PUT", "/v1/kv/k", "v", "Origin: https://elsewhere.example").want(t, http.StatusForbidden)
	h.do("PUT", "/v1/kv/k", "v", "Sec-Fetch-Site: same-origin").want(t, http.StatusOK)
	h.do("GET", "/v1/kv/k", "", "Sec-Fetch-Site: cross-site").want(t, http.StatusOK)
}

func TestLargeBodies(t *testing.T) {
	h := open(t, Config{MaxValueBytes: 1000})
	h.do("PUT", "/v1/kv/k", strings.Repeat("x", 1000)).want(t, http.StatusOK)
	if got := h.do("PUT", "/v1/kv/k", strings.Repeat("x", 1001)).want(t, http.StatusRequestEntityTooLarge); got.reason() != "refused TOO_LARGE" {
		t.Error(got.body)
	}
	// Without a length it is noticed on the way.
	r, _ := http.NewRequest(http.MethodPut, h.url+"/v1/kv/k", io.MultiReader(strings.NewReader(strings.Repeat("x", 1001))))
	answer, err := h.client.Do(r)
	if err != nil {
		t.Fatal(err)
	}
	defer answer.Body.Close()
	if answer.StatusCode != http.StatusRequestEntityTooLarge {
		t.Error(answer.Status)
	}
	if len(h.data.Get("k").Value) != 1000 {
		t.Errorf("%d bytes were written", len(h.data.Get("k").Value))
	}
}

// Bodies that exceed the budget are refused before they are read, and release their
// reservation.
func TestBodiesAreBounded(t *testing.T) {
	h := open(t, Config{MaxValueBytes: 100_000, MaxBatchBytes: 100_000, MaxBodyBytes: 120_000})
	h.hold = make(chan struct{})
	first := make(chan got, 1)
	go func() { first <- h.do("PUT", "/v1/kv/a", strings.Repeat("a", 100_000)) }()
	waittest.Until(t, "the call is held", func() bool { return h.held.Load() == 1 })
	second := h.do("PUT", "/v1/kv/b", strings.Repeat("b", 90_000)).want(t, http.StatusTooManyRequests)
	if second.reason() != "refused BUSY" || second.header.Get("Retry-After") != "1" {
		t.Errorf("%v %s", second.header, second.body)
	}
	close(h.hold)
	(<-first).want(t, http.StatusOK)
	h.do("PUT", "/v1/kv/b", strings.Repeat("b", 100_000)).want(t, http.StatusOK)
}

// raw sends bytes and returns what comes until the other side has enough of it.
func raw(t *testing.T, h *fixture, request string) string {
	t.Helper()
	conn, err := nettest.Dial(t.Context(), h.server.Addr())
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	if _, err := io.WriteString(conn, request); err != nil {
		t.Fatal(err)
	}
	_ = conn.SetReadDeadline(time.Now().Add(30 * time.Second)) // before the fixture's timeouts
	answer, err := io.ReadAll(conn)
	if ne, ok := err.(net.Error); ok && ne.Timeout() {
		t.Fatalf("the server waits forever; so far it said %q", answer)
	}
	return string(answer)
}

func TestAPartialRequestTimesOut(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		hurried := open(t, Config{HeaderTimeout: 50 * time.Millisecond})
		raw(t, hurried, "GET /v1/kv/k HT")
		raw(t, hurried, "GET /v1/kv/k HTTP/1.1\r\nHost: x\r\nX-Long: ")
		h := open(t, Config{ReadTimeout: 100 * time.Millisecond})
		if got := raw(t, h, "PUT /v1/kv/k HTTP/1.1\r\nHost: x\r\nContent-Length: 10\r\n\r\nhalf"); !strings.Contains(got, " 400 ") {
			t.Errorf("%q", got)
		}
		if got := raw(t, h, "GET /v1/kv/"+strings.Repeat("k", 200<<10)+" HTTP/1.1\r\nHost: x\r\n\r\n"); !strings.Contains(got, " 431 ") {
			t.Errorf("%q", got)
		}
		if h.data.Len() > 0 {
			t.Errorf("half a value was written: %v", h.data.Scan(&kvpb.ScanRequest{}))
		}
	})
}

// endless sends records until the client is cut off, and says how many it sent.
type endless struct {
	*store
	sent  int
	ended chan error
}

func (e *endless) Records(_ context.Context, _ *kvpb.ScanRequest, send func(*kvpb.ScanResponse) error) error {
	value := bytes.Repeat([]byte("x"), 64<<10)
	for {
		if err := send(&kvpb.ScanResponse{Records: []*kvpb.Record{{Key: []byte("k"), Value: value}}}); err != nil {
			e.ended <- err
			return err
		}
		e.sent++
	}
}

// Memory stays bounded until then.
func TestClientThatDoesNotReadIsDisconnected(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		h := open(t, Config{WriteTimeout: 100 * time.Millisecond})
		e := &endless{store: h.store, ended: make(chan error, 1)}
		h.server.http.Handler.(*handler).config.KV = e
		conn, err := nettest.Dial(t.Context(), h.server.Addr())
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		fmt.Fprintf(conn, "GET /v1/scan HTTP/1.1\r\nHost: x\r\n\r\n")
		select {
		case <-e.ended:
		case <-time.After(20 * time.Second):
			t.Fatal("the scan goes on")
		}
		if e.sent > 1000 { // the kernel's buffers take a few MiB
			t.Errorf("%d records were taken for sent", e.sent)
		}
	})
}

// A drain completes requests in flight and accepts no new ones.
func TestDrain(t *testing.T) {
	h := open(t, Config{})
	h.hold = make(chan struct{})
	conn, err := nettest.Dial(t.Context(), h.server.Addr())
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	fmt.Fprintf(conn, "PUT /v1/kv/k HTTP/1.1\r\nHost: x\r\nContent-Length: 1\r\n\r\nv")
	meter := h.server.http.Handler.(*handler).meter
	waittest.Until(t, "the call is held", func() bool { return h.held.Load() == 1 && testutil.ToFloat64(meter.connections) == 1 })
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	drained := make(chan struct{})
	go func() {
		h.server.Drain(ctx)
		close(drained)
	}()
	waittest.Until(t, "new connections are refused", func() bool {
		another, err := nettest.Dial(t.Context(), h.server.Addr())
		if err == nil {
			another.Close()
		}
		return err != nil
	})
	select {
	case <-drained:
		t.Fatal("the drain did not wait")
	default:
	}
	close(h.hold)
	answer, err := http.ReadResponse(bufio.NewReader(conn), nil)
	if err != nil {
		t.Fatal(err)
	}
	defer answer.Body.Close()
	if answer.StatusCode != http.StatusOK {
		t.Error(answer.Status)
	}
	<-drained
	waittest.Until(t, "no connection is left", func() bool { return testutil.ToFloat64(meter.connections) == 0 })
}

func TestMetrics(t *testing.T) {
	registry := prometheus.NewRegistry()
	h := open(t, Config{Metrics: registry})
	h.do("PUT", "/v1/kv/k", "v")
	h.do("GET", "/v1/kv/gone", "")
	h.do("GET", "/nowhere", "")
	want := `
# HELP miruvor_router_http_requests_total HTTP requests by route and status.
# TYPE miruvor_router_http_requests_total counter
miruvor_router_http_requests_total{route="GET /v1/kv/{key...}",status="404"} 1
miruvor_router_http_requests_total{route="PUT /v1/kv/{key...}",status="200"} 1
miruvor_router_http_requests_total{route="none",status="404"} 1
`
	waittest.Until(t, "all three are counted", func() bool {
		return testutil.GatherAndCompare(registry, strings.NewReader(want), "miruvor_router_http_requests_total") == nil
	})
}

// With a certificate the server speaks TLS, HTTP/2 included, and nothing else.
func TestTLS(t *testing.T) {
	certified := httptest.NewTLSServer(http.NotFoundHandler())
	defer certified.Close()
	h := open(t, Config{TLS: &tls.Config{Certificates: certified.TLS.Certificates, MinVersion: tls.VersionTLS12}})
	if got := raw(t, h, "GET / HTTP/1.1\r\nHost: x\r\n\r\n"); !strings.Contains(got, "HTTPS server") {
		t.Errorf("%q", got)
	}
	h.url = strings.Replace(h.url, "http", "https", 1)
	trusting := certified.Client().Transport.(*http.Transport).Clone()
	trusting.ForceAttemptHTTP2 = true
	defer trusting.CloseIdleConnections()
	h.client.Transport = trusting
	h.do("PUT", "/v1/kv/k", "v").want(t, http.StatusOK)
	answer, err := h.client.Get(h.url + "/v1/kv/k")
	if err != nil {
		t.Fatal(err)
	}
	defer answer.Body.Close()
	if answer.ProtoMajor != 2 || answer.StatusCode != http.StatusOK {
		t.Errorf("%s %s", answer.Proto, answer.Status)
	}
}

// The write timeout starts with the response, not with the request.
func TestALongRequestOverHTTP2(t *testing.T) {
	certified := httptest.NewTLSServer(http.NotFoundHandler())
	certified.Close() // only its certificate is needed
	waittest.InVirtualTime(t, func(t *testing.T) {
		const short = 500 * time.Millisecond
		h := open(t, Config{
			ReadTimeout: short, WriteTimeout: short, TLS: &tls.Config{Certificates: certified.TLS.Certificates, MinVersion: tls.VersionTLS12},
		})
		h.url = strings.Replace(h.url, "http", "https", 1)
		trusting := certified.Client().Transport.(*http.Transport).Clone()
		trusting.ForceAttemptHTTP2 = true
		trusting.DialContext = h.client.Transport.(*http.Transport).DialContext
		defer trusting.CloseIdleConnections()
		h.hold = make(chan struct{})
		answer := make(chan error, 1)
		go func() {
			got, err := (&http.Client{Transport: trusting}).Get(h.url + "/v1/kv/k?timeout=5m")
			if err == nil {
				_, err = io.ReadAll(got.Body)
				got.Body.Close()
			}
			answer <- err
		}()
		waittest.Until(t, "the call is held", func() bool { return h.held.Load() == 1 })
		<-time.After(2*short + 200*time.Millisecond) // that is what is asked about
		close(h.hold)
		if err := <-answer; err != nil {
			t.Error(err)
		}
	})
}
