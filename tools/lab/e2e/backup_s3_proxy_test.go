package e2e

import (
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/time/rate"
)

const (
	s3Latency         = 30 * time.Millisecond
	s3ConnectionBytes = 10_000_000 // per second
	s3Connections     = 6
)

// s3Faults says how an [s3Proxy] misbehaves.
type s3Faults struct {
	// oneIn is the share of the requests that fail.
	oneIn int64
	// The outage begins once outageAtBytes have passed.
	outageAtBytes int64
	outage        time.Duration
}

// s3Proxy makes an S3 server distant and unreliable.
type s3Proxy struct {
	s3Faults
	server http.Handler
	// flags lead miructl to the proxy.
	flags string

	requests, failures, running, mostRunning, bytes atomic.Int64
	outageEnd                                       atomic.Pointer[time.Time]
}

func (s s3Server) behindProxy(t *testing.T, faults s3Faults) *s3Proxy {
	server := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: s.client.EndpointURL().Host})
	server.Transport, server.ErrorLog = &http.Transport{DisableKeepAlives: true}, slog.NewLogLogger(slog.DiscardHandler, slog.LevelError)
	p := &s3Proxy{s3Faults: faults, server: server}
	front := httptest.NewServer(p)
	t.Cleanup(front.Close)
	p.flags = " --s3-region " + s3Region + " --s3-endpoint " + front.URL
	return p
}

func (p *s3Proxy) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	time.Sleep(s3Latency) // the latency of the network
	if p.isDown() {
		panic(http.ErrAbortHandler)
	}
	defer p.running.Add(-1)
	running := p.running.Add(1)
	if running > s3Connections {
		http.Error(w, "<Error><Code>SlowDown</Code></Error>", http.StatusServiceUnavailable)
		return
	}
	for most := p.mostRunning.Load(); running > most && !p.mostRunning.CompareAndSwap(most, running); {
		most = p.mostRunning.Load()
	}
	link := &s3Link{ResponseWriter: w, proxy: p, request: r, body: r.Body, pace: rate.NewLimiter(s3ConnectionBytes, 1<<20), breaksAt: -1}
	if p.requests.Add(1)%p.oneIn == 0 {
		refusals := []struct {
			status int
			code   string
		}{{400, "ThrottlingException"}, {409, "OperationAborted"}, {400, "ExpiredToken"}, {500, "InternalError"}, {404, ""}} // The last is not from S3.
		if n := int(p.failures.Add(1)) % (len(refusals) + 1); n != 1 {
			refusal := refusals[max(n-1, 0)]
			http.Error(w, "<Error><Code>"+refusal.code+"</Code></Error>", refusal.status)
			return
		}
		link.breaksAt = 3 << 20
	}
	r.Body = link
	p.server.ServeHTTP(link, r)
}

func (p *s3Proxy) isDown() bool {
	if p.outage == 0 || p.bytes.Load() < p.outageAtBytes {
		return false
	}
	p.outageEnd.CompareAndSwap(nil, new(time.Now().Add(p.outage)))
	return time.Now().Before(*p.outageEnd.Load())
}

// s3Link carries the bodies of one request and its response.
type s3Link struct {
	http.ResponseWriter
	proxy   *s3Proxy
	request *http.Request
	body    io.Reader
	pace    *rate.Limiter
	// The link breaks after breaksAt bytes, unless that is negative.
	breaksAt int64
	carried  atomic.Int64
}

func (l *s3Link) Read(b []byte) (int, error) {
	n, err := l.body.Read(b)
	if err := l.carry(n); err != nil {
		return 0, err
	}
	return n, err
}

func (l *s3Link) Write(b []byte) (int, error) {
	if err := l.carry(len(b)); err != nil {
		return 0, err
	}
	return l.ResponseWriter.Write(b)
}

func (l *s3Link) Close() error { return nil }

func (l *s3Link) carry(n int) error {
	if carried := l.carried.Add(int64(n)); l.proxy.isDown() || (l.breaksAt >= 0 && carried > l.breaksAt) {
		return io.ErrClosedPipe
	}
	l.proxy.bytes.Add(int64(n))
	return l.pace.WaitN(l.request.Context(), n)
}
