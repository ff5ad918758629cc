package rest

import (
	"errors"
	"io"
	"net/http"
	"time"

	"github.com/miruvor/miruvor/internal/budget"
	"github.com/miruvor/miruvor/proto/kvpb"
)

// partBytes is how much of a body is waited for at once: a client that does not
// send so much within the patience of the door is left.
const partBytes = 64 << 10

// body reads a body of at most limit bytes. Memory is taken as bytes arrive, from
// what there is for all requests together, so one that is announced and not sent
// keeps out nobody. release gives the room back.
func (h *handler) body(w http.ResponseWriter, r *http.Request, limit int64, what string) (body []byte, release func(), d *kvpb.ErrorDetail) {
	if r.Body == http.NoBody {
		// Nothing is waited for. net/http listens already for the client to leave, and
		// would take the end of its patience for that: the request would be given up.
		return nil, func() {}, nil
	}
	if r.ContentLength > limit {
		return nil, nil, tooLarge("the %s has %d bytes, at most %d are allowed", what, r.ContentLength, limit)
	}
	b := &arriving{
		handler: h, control: http.NewResponseController(w), from: http.MaxBytesReader(w, r.Body, limit),
		announced: r.ContentLength, until: time.Now().Add(h.config.ReadTimeout),
	}
	// Refuse what has no chance before its client sends it in vain.
	if int64(budget.Cost(int(r.ContentLength))) > h.budget.Max-h.budget.Used() {
		return nil, nil, h.full()
	}
	if d := b.readAll(what, limit); d != nil {
		b.release()
		return nil, nil, d
	}
	return b.buf, b.release, nil
}

// arriving is a body that is being read.
type arriving struct {
	handler   *handler
	control   *http.ResponseController
	from      io.Reader
	announced int64     // -1: it comes in chunks
	until     time.Time // when all of it must be here

	buf []byte // counted by its capacity
}

func (b *arriving) readAll(what string, limit int64) *kvpb.ErrorDetail {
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
			return tooLarge("the %s has more than %d bytes, the maximum", what, limit)
		case err != nil:
			return invalid("the %s did not arrive whole: %v", what, err)
		}
	}
}

// grow makes room for a part, or for what is announced if that is less: twice as
// much as there is.
func (b *arriving) grow() *kvpb.ErrorDetail {
	if len(b.buf) < cap(b.buf) {
		return nil
	}
	next := max(partBytes, 2*cap(b.buf))
	if b.announced >= 0 {
		next = min(next, int(b.announced)+1) // and the end, which is a read too
	}
	if next = max(next, cap(b.buf)+1); !b.handler.budget.TryGrow(cap(b.buf), next) {
		return b.handler.full()
	}
	grown := make([]byte, len(b.buf), next)
	copy(grown, b.buf)
	b.buf = grown
	return nil
}

// part reads until there is a part more, or no room, or the end.
func (b *arriving) part() error {
	at := time.Now().Add(b.handler.config.BodyPatience)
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

func (b *arriving) release() { b.handler.budget.Release(budget.Cost(cap(b.buf))) }

// maxLingerBytes bounds what is discarded of a body: several times the largest
// that is accepted.
const maxLingerBytes = 64 << 20

// linger discards the unread rest of a body after the response (RFC 9112, 9.6).
// Many clients read only after they have sent everything. If the connection were
// closed earlier, they would see a broken pipe instead of the response.
func (h *handler) linger(w http.ResponseWriter, r *http.Request) {
	if r.ProtoMajor != 1 || r.Body == http.NoBody {
		return
	}
	if r.ContentLength > 0 { // on a chunked body even an empty read can block
		if _, err := r.Body.Read(nil); err != nil {
			return // the usual case: it was read to the end
		}
	}
	control := http.NewResponseController(w)
	switch {
	case w.Header().Get("Content-Length") != "":
		// The response is complete. A client that reads while it sends can stop now.
		if control.Flush() != nil {
			return
		}
	case r.Header.Get("Expect") != "":
		return // the client is waiting for the response, which ends with the handler
	}
	end := time.Now().Add(h.config.ReadTimeout)
	for range maxLingerBytes / partBytes {
		if control.SetReadDeadline(time.Now().Add(min(h.config.BodyPatience, time.Until(end)))) != nil {
			return
		}
		if _, err := io.CopyN(io.Discard, r.Body, partBytes); err != nil {
			return
		}
	}
}

// hold takes room for bytes that are here, or will be.
func (h *handler) hold(bytes int64) (release func(), d *kvpb.ErrorDetail) {
	n := budget.Cost(int(bytes))
	if !h.budget.TryAcquire(n) {
		return nil, h.full()
	}
	return func() { h.budget.Release(n) }, nil
}

func (h *handler) full() *kvpb.ErrorDetail {
	d := kvpb.Detail(kvpb.Reason_REASON_BUSY, "the bodies and values of the requests under way take %d MiB, this router's maximum: send less at once", h.config.MaxBodyBytes>>20)
	d.RetryAfterMs = 100
	return d
}

func tooLarge(format string, args ...any) *kvpb.ErrorDetail {
	return kvpb.Detail(kvpb.Reason_REASON_TOO_LARGE, format, args...)
}
