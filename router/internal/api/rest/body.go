package rest

import (
	"errors"
	"io"
	"net/http"
	"time"

	"github.com/dustin/go-humanize"

	"github.com/miruvor/miruvor/internal/budget"
	"github.com/miruvor/miruvor/internal/redislimit"
	"github.com/miruvor/miruvor/proto/kvpb"
)

// partBytes is the size of the parts in which a request's body is read. Each part must arrive within
// Config.BodyTimeout, which sets a minimum upload speed. Responses larger than this size are encoded in parts too.
const partBytes = 64 << 10

// body reads a request's body, up to the given limit. Bytes are charged to the memory budget of HTTP bodies only as
// they arrive, so a client cannot use up that budget just by declaring a large Content-Length. The caller must call
// the returned function to undo the charge.
func (h *handler) body(w http.ResponseWriter, r *http.Request, limit int64, what string) (body []byte, release func(), d *kvpb.ErrorDetail) {
	if r.Body == http.NoBody {
		// Set no read deadline if there is no body. net/http is already reading the connection in the background to
		// detect a disconnect. If that read hit the deadline, net/http would cancel the request.
		return nil, func() {}, nil
	}
	if r.ContentLength > limit {
		return nil, nil, redislimit.Request.Detail("the %s has %d bytes, at most %d are allowed", what, r.ContentLength, limit)
	}
	if !h.budget.AwaitRoom(r.Context(), int(r.ContentLength)) {
		return nil, nil, h.full()
	}
	b := &bodyReader{
		handler: h, control: http.NewResponseController(w), from: http.MaxBytesReader(w, r.Body, limit),
		announced: r.ContentLength, until: time.Now().Add(h.config.ReadTimeout),
	}
	// If Content-Length exceeds what is left of the memory budget, refuse the request without reading its body.
	if cost := int64(budget.Cost(int(r.ContentLength))); cost > 0 && cost > h.budget.Limit()-h.budget.Used() {
		return nil, nil, h.full()
	}
	if d := b.readAll(what, limit); d != nil {
		b.release()
		return nil, nil, d
	}
	return b.buf, b.release, nil
}

type bodyReader struct {
	handler   *handler
	control   *http.ResponseController
	from      io.Reader
	announced int64     // the Content-Length, or -1 for a chunked body
	until     time.Time // deadline for the whole body

	buf []byte // the bytes read so far; the capacity is charged to the memory budget of HTTP bodies
}

func (b *bodyReader) readAll(what string, limit int64) *kvpb.ErrorDetail {
	for {
		if d := b.grow(); d != nil {
			return d
		}
		err := b.part()
		long := (*http.MaxBytesError)(nil)
		switch {
		case errors.Is(err, io.EOF):
			return nil
		case errors.As(err, &long):
			return redislimit.Request.Detail("the %s has more than %d bytes, the maximum", what, limit)
		case err != nil:
			return invalid("the %s did not arrive whole: %v", what, err)
		}
	}
}

// grow doubles the buffer if it is full, but only as far as the request's Content-Length requires.
func (b *bodyReader) grow() *kvpb.ErrorDetail {
	if len(b.buf) < cap(b.buf) {
		return nil
	}
	next := max(partBytes, 2*cap(b.buf))
	if b.announced >= 0 {
		next = min(next, int(b.announced)+1) // one more byte to read EOF
	}
	next = max(next, cap(b.buf)+1)
	if !b.handler.budget.TryGrow(cap(b.buf), next) {
		return b.handler.full()
	}
	grown := make([]byte, len(b.buf), next)
	copy(grown, b.buf)
	b.buf = grown
	return nil
}

// part reads until partBytes have arrived, the buffer is full or the body ends.
func (b *bodyReader) part() error {
	at := time.Now().Add(b.handler.config.BodyTimeout)
	if at.After(b.until) {
		at = b.until
	}
	if err := b.control.SetReadDeadline(at); err != nil && !errors.Is(err, http.ErrNotSupported) {
		return err
	}
	for until := len(b.buf) + partBytes; len(b.buf) < min(until, cap(b.buf)); {
		n, err := b.from.Read(b.buf[len(b.buf):cap(b.buf)])
		b.buf = b.buf[:len(b.buf)+n]
		if err != nil {
			return err
		}
	}
	return nil
}

func (b *bodyReader) release() { b.handler.budget.Release(budget.Cost(cap(b.buf))) }

// After responding, the server reads and discards the rest of the request's body, so that the client can finish
// sending. maxLingerBytes is the most that it discards. This is several times the size of the largest valid body.
const maxLingerBytes = 64 << 20

// invitedBody is the body of a request with "Expect: 100-continue". Its first read asks the client to send it.
type invitedBody struct {
	io.ReadCloser

	isInvited bool
}

func (b *invitedBody) Read(p []byte) (int, error) {
	b.isInvited = true
	return b.ReadCloser.Read(p)
}

func noteInvitation(r *http.Request) {
	if r.ProtoMajor == 1 && r.ProtoMinor > 0 && r.Body != http.NoBody && r.Header.Get("Expect") != "" {
		r.Body = &invitedBody{ReadCloser: r.Body}
	}
}

// linger runs after the response is written. It reads and discards the rest of the request's body (RFC 9112, 9.6).
// Many clients read the response only after they have sent everything. If the server closed the connection first,
// they would see a broken pipe instead of the response.
func (h *handler) linger(w http.ResponseWriter, r *http.Request) {
	if r.ProtoMajor != 1 || r.Body == http.NoBody {
		return
	}
	var rest io.Reader = r.Body
	control := http.NewResponseController(w)
	switch b, expects := r.Body.(*invitedBody); {
	case expects && !b.isInvited && connOf(r) != nil:
		// Some clients send the body uninvited. net/http no longer offers it, and closes the connection after the response.
		rest = connOf(r)
	case r.ContentLength > 0:
		// A read of zero bytes tells whether any are left. That of a chunked body could block.
		if _, err := r.Body.Read(nil); err != nil {
			return // the usual case: the body was read to its end
		}
	default:
		_ = control.EnableFullDuplex() // Otherwise the flush closes the body.
	}
	switch {
	case w.Header().Get("Content-Length") != "":
		// The response is complete, so flush it. A client that reads the response during its upload can then stop
		// sending.
		if control.Flush() != nil {
			return
		}
	case r.Header.Get("Expect") != "":
		// Do not wait for the body after "Expect: 100-continue". The client is holding the body back until it gets a
		// response, and the response ends only when this handler returns. Each side would wait for the other.
		return
	}
	end := time.Now().Add(h.config.ReadTimeout)
	for range maxLingerBytes / partBytes {
		if control.SetReadDeadline(time.Now().Add(min(h.config.BodyTimeout, time.Until(end)))) != nil {
			return
		}
		if _, err := io.CopyN(io.Discard, rest, partBytes); err != nil {
			return
		}
	}
}

// reserve charges bytes to the memory budget that all HTTP bodies share (Config.MaxBodyBytes).
func (h *handler) reserve(bytes int64) (release func(), d *kvpb.ErrorDetail) {
	n := budget.Cost(int(bytes))
	if !h.budget.TryAcquire(n) {
		return nil, h.full()
	}
	return func() { h.budget.Release(n) }, nil
}

func (h *handler) full() *kvpb.ErrorDetail {
	d := kvpb.Detail(kvpb.Reason_REASON_BUSY, "the bodies and values of the requests in flight take %s, this router's maximum%s: send less at once",
		humanize.IBytes(uint64(h.budget.Limit())), h.budget.Explain())
	d.RetryAfterMs = 100
	return d
}
