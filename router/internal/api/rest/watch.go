package rest

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"errors"
	"net/http"
	"strings"
	"time"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/request/watch"
)

const (
	watchPath   = "/v1/watch"
	eventStream = "text/event-stream"
)

// errHeadSent stops a watch that was requested with the HTTP method HEAD, once the response headers are written.
var errHeadSent = errors.New("the headers are sent")

func (h *handler) watch(w http.ResponseWriter, r *http.Request) {
	q := queryOf(r)
	request := &kvpb.WatchRequest{
		Key: q.bytes("key"), Prefix: q.bytes("prefix"), Start: q.bytes("start"), End: q.bytes("end"),
		WithState: q.flag("with_state"), KeysOnly: q.flag("keys_only"), WholeCommits: q.flag("whole_commits"),
	}
	if q.values.Has("key") && len(request.Key) == 0 {
		q.fail(invalid("the parameter key is empty: leave it out to watch all keys"))
	}
	token, _ := q.read("resume_token")
	// Last-Event-ID overrides the URL parameter. A reconnecting browser sends its newest resume token in that header,
	// while the URL still has the token that it started with.
	if last := r.Header.Get("Last-Event-ID"); last != "" {
		token = last
	}
	var err error
	if request.ResumeToken, err = base64.RawURLEncoding.DecodeString(token); err != nil {
		q.fail(invalid("the resume token is malformed: pass the id of an earlier event unchanged"))
	}
	if d := q.done(); d != nil {
		refuse(w, d)
		return
	}
	h.streamWatch(w, r, request)
}

func (h *handler) streamWatch(w http.ResponseWriter, r *http.Request, request *kvpb.WatchRequest) {
	// Do not count a watch against the limit on HTTP/2 requests, where it would hold its place indefinitely. Watches
	// have a limit of their own.
	if r.ProtoMajor > 1 {
		h.multiplexed.Release(1)
		defer h.multiplexed.ForceAcquire(1)
	}
	out := newEventOutput(w, h.config.WriteTimeout)
	out.keysOnly, out.forEventSource = request.KeysOnly, isEventSource(r)
	sink := watch.Sink{Budget: h.budget, Copies: 1, Send: func(m *kvpb.WatchResponse, charged int) error {
		defer h.budget.Release(charged)
		if r.Method == http.MethodHead {
			out.begin()
			return errHeadSent
		}
		return out.send(m)
	}}
	d := kvpb.DetailOf(h.config.Watch(r.Context(), request, sink))
	if !out.begun && startsOver(request, d) {
		// The resume token is too old, so restart the watch without it. If this handler returned the error instead, a
		// browser would reconnect forever with the same token in its URL.
		request.ResumeToken = nil
		d = kvpb.DetailOf(h.config.Watch(r.Context(), request, sink))
	}
	switch {
	case d == nil: // the client is gone
	case out.begun || startsOver(request, d):
		out.fail(d, startsOver(request, d))
	default:
		refuseRequest(w, r, d)
	}
}

// startsOver reports whether a failed watch should restart without its resume token. HISTORY_GONE means that the
// changes since the token are no longer available. A watch with the option WithState can do without them, because a
// restart sends all current records again.
func startsOver(request *kvpb.WatchRequest, d *kvpb.ErrorDetail) bool {
	return request.WithState && d.GetReason() == kvpb.Reason_REASON_HISTORY_GONE
}

// refuseRequest sends an error response. If a browser's EventSource has requested a watch, a temporary error is
// instead sent as an event, with status 200. After any other status, an EventSource would never reconnect.
func refuseRequest(w http.ResponseWriter, r *http.Request, d *kvpb.ErrorDetail) {
	if r.URL.Path != watchPath || !isEventSource(r) || kvpb.RowOf(d.Reason).Retry == kvpb.NoRetry {
		refuse(w, d)
		return
	}
	newEventOutput(w, time.Second).fail(d, false)
}

func isEventSource(r *http.Request) bool {
	return strings.Contains(r.Header.Get("Accept"), eventStream)
}

// eventOutput sends a watch's output as server-sent events. In this example, the first event reports a write. The
// second only carries a resume token in its ID:
//
//	event: put
//	data: {"key":"a","value":"1","version":"281474976710657"}
//
//	id: AQ...
//	data: {}
//
// The names of events are reset, put, delete, expire, ready and failure.
type eventOutput struct {
	w              http.ResponseWriter
	control        *http.ResponseController
	timeout        time.Duration // how long the client may take to read each message
	keysOnly       bool
	forEventSource bool

	buf    bytes.Buffer
	encode *json.Encoder // writes into the field buf
	begun  bool
	ready  bool // set once the event "ready" has been sent
}

var eventNames = map[kvpb.ChangeKind]string{
	kvpb.ChangeKind_CHANGE_KIND_PUT: "put", kvpb.ChangeKind_CHANGE_KIND_DELETE: "delete", kvpb.ChangeKind_CHANGE_KIND_EXPIRE: "expire",
}

func newEventOutput(w http.ResponseWriter, timeout time.Duration) *eventOutput {
	o := &eventOutput{w: w, control: http.NewResponseController(w), timeout: timeout}
	o.encode = encoder(&o.buf)
	return o
}

func (o *eventOutput) begin() {
	if o.begun {
		return
	}
	o.begun = true
	o.w.Header().Set("Content-Type", eventStream)
	o.w.Header().Set("X-Accel-Buffering", "no") // keeps nginx from buffering the events
	o.buf.WriteString("retry: 1000\n\n")
}

func (o *eventOutput) send(m *kvpb.WatchResponse) error {
	o.begin()
	if err := o.control.SetWriteDeadline(time.Now().Add(o.timeout)); err != nil {
		return err
	}
	if m.StateBegins {
		// The current values of all watched keys follow. First send an empty event ID, to clear the resume token that
		// the client has saved. If the connection breaks midway, the client then starts over. With the old token it
		// would get only changes, and miss the remaining values.
		o.buf.WriteString("id:\nevent: reset\ndata: {}\n\n")
	}
	for _, c := range m.Changes {
		if err := o.change(c); err != nil {
			return err
		}
	}
	if len(m.ResumeToken) > 0 {
		o.token(m)
	}
	return o.flush()
}

// The method "token" adds an event to the buffer, with the resume token of m as its ID. The first such event is named
// "ready". Later ones have no name, so that clients need not handle another kind of event.
//
// For a browser's EventSource, each event also gets a data line. Without that line, Firefox would ignore the ID.
func (o *eventOutput) token(m *kvpb.WatchResponse) {
	o.buf.WriteString("id: " + base64.RawURLEncoding.EncodeToString(watch.PackToken(m.ResumeToken)) + "\n")
	data := "data: {}\n"
	if m.CatchingUp {
		data = `data: {"catching_up":true}` + "\n"
	}
	switch {
	case !o.ready:
		o.buf.WriteString("event: ready\n" + data)
	case o.forEventSource:
		o.buf.WriteString(data)
	}
	o.ready = true
	o.buf.WriteByte('\n')
}

// The method "change" writes c as a server-sent event. It buffers a small event, and sends a large one at once. The
// event's data is always a single line, because JSON escapes any line breaks in the key or value.
func (o *eventOutput) change(c *kvpb.Change) error {
	r := &kvpb.Record{Key: c.Key, Value: c.Value, Version: c.Version, ExpiryMs: c.ExpiryMs, ValueOmitted: c.ValueOmitted, Type: c.Type}
	data := recordOf(r, o.keysOnly || c.Kind != kvpb.ChangeKind_CHANGE_KIND_PUT)
	data.Event, data.EndsCommit = c.Event, c.EndsCommit
	o.buf.WriteString("event: " + eventNames[c.Kind] + "\ndata: ")
	if len(c.Value) <= textPartBytes {
		err := o.encode.Encode(data)
		o.buf.WriteByte('\n')
		return err
	}
	if _, err := o.buf.WriteTo(o.w); err != nil {
		return err
	}
	o.buf.WriteString("\n\n")
	return encodeInParts(o.w, data)
}

// flush sends the buffered events to the client, and then clears the write deadline. Over HTTP/2, the deadline would
// otherwise end a watch that merely has nothing to send.
func (o *eventOutput) flush() error {
	if _, err := o.buf.WriteTo(o.w); err != nil {
		return err
	}
	if o.buf.Cap() > 2*textPartBytes {
		o.buf = bytes.Buffer{} // drop the large buffer, so that an idle watch holds little memory
	}
	if err := o.control.Flush(); err != nil {
		return err
	}
	return o.control.SetWriteDeadline(time.Time{})
}

// fail sends an error as the last event. If the argument startOver is true, the event also clears the browser's
// resume token, so that the browser reconnects without it.
func (o *eventOutput) fail(d *kvpb.ErrorDetail, startOver bool) {
	o.begin()
	if startOver {
		o.buf.WriteString("id:\n")
	}
	o.buf.WriteString("event: failure\ndata: ")
	_ = o.encode.Encode(failed{failureOf(d)}) // cannot fail for these field types
	o.buf.WriteByte('\n')
	_ = o.control.SetWriteDeadline(time.Now().Add(o.timeout)) // If this fails, the write that follows fails too.
	_, _ = o.buf.WriteTo(o.w)                                 // an error only means that the client has gone
}
