package s3

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"sync"
	"time"

	"github.com/miruvor/miruvor/tools/miructl/backup"
)

func newTransport(trust *tls.Config, timeout time.Duration) *http.Transport {
	return &http.Transport{
		Proxy: http.ProxyFromEnvironment, TLSClientConfig: trust, DisableCompression: true, DialContext: (&net.Dialer{Timeout: timeout}).DialContext,
		TLSHandshakeTimeout: longestWait * timeout, // A handshake outlives the request that began it.
		MaxIdleConnsPerHost: backup.ReadsAtOnce, IdleConnTimeout: firstWait * timeout,
	}
}

// timeoutError says for how long a request has transferred no byte. It is a kind of [ErrUnreachable].
type timeoutError struct{ silence time.Duration }

func (e timeoutError) Error() string { return fmt.Sprintf("a request got no answer for %v", e.silence) }

func (timeoutError) Is(target error) bool { return target == ErrUnreachable }

// isTimeoutStatus reports whether a server or a proxy has stopped waiting. Cloudflare says so with 524.
func isTimeoutStatus(status int) bool {
	return status == http.StatusRequestTimeout || status == http.StatusGatewayTimeout || status == 524
}

// watchedTransport ends a request that is silent for the wait of its [ticket], and tells the lane how the request has
// fared. A request's total duration is not limited, because a transfer over a slow link may take long.
type watchedTransport struct {
	next http.RoundTripper
	// others sets the wait of the requests that take no ticket.
	others *lane
}

func (t watchedTransport) RoundTrip(request *http.Request) (*http.Response, error) {
	ours, found := request.Context().Value(ticketKey{}).(ticket)
	if !found {
		ours = t.others.conditions()
	}
	w := newWatch(request.Context(), ours)
	request = request.WithContext(w.ctx)
	if request.Body != nil && request.Body != http.NoBody {
		request.Body = sentBody{request.Body, w}
	}
	response, err := t.next.RoundTrip(request)
	if err != nil {
		return nil, w.failed(err)
	}
	silence := w.pause()
	if response.StatusCode/100 == 2 {
		ours.succeeded(silence)
	} else if isTimeoutStatus(response.StatusCode) || silence >= ours.lane.timeout {
		ours.tooSlow(silence)
	}
	response.Body = receivedBody{response.Body, w}
	return response, nil
}

// watch measures the silences of one request, and cancels it after one that is too long.
type watch struct {
	ticket ticket
	ctx    context.Context
	cancel context.CancelCauseFunc

	mu    sync.Mutex
	timer *time.Timer
	// began is the start of the current silence. It is zero while the request waits for its caller.
	began   time.Time
	longest time.Duration
}

func newWatch(ctx context.Context, t ticket) *watch {
	w := &watch{ticket: t, began: time.Now()}
	w.ctx, w.cancel = context.WithCancelCause(ctx)
	w.timer = time.AfterFunc(t.wait, func() { w.cancel(timeoutError{t.wait}) })
	return w
}

// progress begins a new silence, unless the watch is paused. A server may answer while an upload still goes on.
func (w *watch) progress() {
	w.mu.Lock()
	defer w.mu.Unlock()
	if !w.began.IsZero() {
		w.longest, w.began = max(w.longest, time.Since(w.began)), time.Now()
		w.timer.Reset(w.ticket.wait)
	}
}

// pause stops the watch, and returns the longest silence so far.
func (w *watch) pause() time.Duration {
	w.mu.Lock()
	defer w.mu.Unlock()
	if !w.began.IsZero() {
		w.longest, w.began = max(w.longest, time.Since(w.began)), time.Time{}
		w.timer.Stop()
	}
	return w.longest
}

func (w *watch) resume() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.began = time.Now()
	w.timer.Reset(w.ticket.wait)
}

// failed ends the request, and returns the error for the caller. Any failure after a long silence counts as a timeout,
// because a load balancer closes a silent connection without a word.
func (w *watch) failed(err error) error {
	defer w.cancel(nil)
	silence := w.pause()
	if timeout, expired := errors.AsType[timeoutError](context.Cause(w.ctx)); expired {
		w.ticket.tooSlow(timeout.silence)
		return timeout
	}
	if silence >= w.ticket.lane.timeout && w.ctx.Err() == nil {
		w.ticket.tooSlow(silence)
	}
	return err
}

// sentBody is read whenever the connection has taken its previous bytes.
type sentBody struct {
	io.ReadCloser
	watch *watch
}

func (b sentBody) Read(into []byte) (int, error) {
	b.watch.progress()
	return b.ReadCloser.Read(into)
}

// receivedBody is watched only during a read, because a restore may pause between two.
type receivedBody struct {
	io.ReadCloser
	watch *watch
}

func (b receivedBody) Read(into []byte) (int, error) {
	b.watch.resume()
	n, err := b.ReadCloser.Read(into)
	if err != nil && err != io.EOF {
		return n, b.watch.failed(err)
	}
	b.watch.pause()
	return n, err
}

func (b receivedBody) Close() error {
	defer b.watch.cancel(nil)
	return b.ReadCloser.Close()
}
