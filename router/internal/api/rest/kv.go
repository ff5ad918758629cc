package rest

import (
	"bytes"
	"net/http"
	"strconv"
	"time"

	"github.com/miruvor/miruvor/internal/budget"
	"github.com/miruvor/miruvor/proto/kvpb"
)

// absent is the body of the HTTP response for a key that does not exist.
type absent struct {
	Found bool `json:"found"` // always false
}

// written is the response body of a put, a delete or an increment. If the write's condition did not hold, nothing has
// changed, and Previous is the current record.
type written struct {
	Applied  bool      `json:"applied"`
	Version  number    `json:"version,omitempty"`
	Existed  *bool     `json:"existed,omitempty"` // whether a delete found the key
	Expires  timestamp `json:"expires,omitempty"`
	Previous *record   `json:"previous,omitempty"`
}

// incremented is the response body of an increment. The new value is a string, in the form that a get would return.
type incremented struct {
	Value   string    `json:"value"`
	Version number    `json:"version"`
	Expires timestamp `json:"expires,omitempty"`
}

func (h *handler) get(w http.ResponseWriter, r *http.Request) {
	q := queryOf(r)
	get := &kvpb.GetRequest{Key: []byte(r.PathValue("key")), Stale: q.stale()}
	get.WithTypes = q.flag("with_types") || r.Method == http.MethodHead
	ctx, cancel := q.withTimeout(r, h.config.DefaultTimeout)
	defer cancel()
	if d := q.done(); d != nil {
		refuse(w, d)
		return
	}
	got, content, err := h.readContent(ctx, r, get)
	if err != nil {
		refuse(w, detailOf(err))
		return
	}
	if !got.GetFound() {
		if r.Header.Get("If-Match") != "" {
			reply(w, http.StatusPreconditionFailed, absent{})
			return
		}
		reply(w, http.StatusNotFound, absent{})
		return
	}
	release, d := h.reserve(int64(len(content.data)))
	if d != nil {
		refuse(w, d)
		return
	}
	defer release()
	setVersion(w, got.Version)
	if name := typeName(got.Type); name != "" {
		w.Header().Set("X-Miruvor-Type", name)
	}
	if got.ExpiryMs > 0 {
		w.Header().Set("X-Miruvor-Expires", timestamp(got.ExpiryMs).String())
		w.Header().Set("X-Miruvor-TTL", (time.Duration(got.TtlMs) * time.Millisecond).String())
	}
	// Send the value as binary data, so that a browser does not run an untrusted value as HTML or a script.
	w.Header().Set("Content-Type", "application/octet-stream")
	w.Header().Set("Cache-Control", "no-cache") // cacheable, but always revalidated
	// ServeContent handles conditional and range requests.
	http.ServeContent(w, r, "", time.Time{}, content.reader())
}

func (h *handler) put(w http.ResponseWriter, r *http.Request) {
	condition, d := conditionOf(r.Header)
	if d != nil {
		refuse(w, d)
		return
	}
	put := &kvpb.PutRequest{Key: []byte(r.PathValue("key")), Condition: condition}
	q := queryOf(r)
	put.ReturnPrevious = q.flag("return_previous")
	put.Expiry = q.expiry()
	body, release, ok := h.content(w, r, h.config.MaxValueBytes, "value")
	if !ok {
		return
	}
	defer release()
	put.Value = body
	h.do(w, r, q, &kvpb.Request{Call: &kvpb.Request_Put{Put: put}})
}

func (h *handler) delete(w http.ResponseWriter, r *http.Request) {
	if d := h.rejectBody(w, r); d != nil {
		refuse(w, d)
		return
	}
	condition, d := conditionOf(r.Header)
	if d != nil {
		refuse(w, d)
		return
	}
	q := queryOf(r)
	del := &kvpb.DeleteRequest{Key: []byte(r.PathValue("key")), Condition: condition, ReturnPrevious: q.flag("return_previous")}
	h.do(w, r, q, &kvpb.Request{Call: &kvpb.Request_Delete{Delete: del}})
}

// rejectBody refuses a delete that has a body, because the body may hold a condition that would be ignored. It
// accepts {} and null, which JSON clients send in place of an empty body.
func (h *handler) rejectBody(w http.ResponseWriter, r *http.Request) *kvpb.ErrorDetail {
	if body, release, d := h.body(w, r, budget.FreeBytes, "body"); d == nil {
		defer release()
		if oneOf(string(bytes.TrimSpace(body)), "", "{}", "null") {
			return nil
		}
	}
	return invalid("a delete has no body: give a condition as If-Match")
}

func (h *handler) increment(w http.ResponseWriter, r *http.Request) {
	if r.ContentLength != 0 {
		refuse(w, invalid("an increment has no body: give by how much as ?delta="))
		return
	}
	condition, d := conditionOf(r.Header)
	if d != nil {
		refuse(w, d)
		return
	}
	q := queryOf(r)
	inc := &kvpb.IncrementRequest{Key: []byte(r.PathValue("key")), Delta: q.int("delta", 1), Condition: condition}
	h.do(w, r, q, &kvpb.Request{Call: &kvpb.Request_Increment{Increment: inc}})
}

// do executes a write and sends its response.
func (h *handler) do(w http.ResponseWriter, r *http.Request, q *query, request *kvpb.Request) {
	ctx, cancel := q.withTimeout(r, h.config.DefaultTimeout)
	defer cancel()
	if d := q.done(); d != nil {
		refuse(w, d)
		return
	}
	response, err := h.config.KV.Do(ctx, request)
	if err != nil {
		refuse(w, detailOf(err))
		return
	}
	release := h.reservePrevious(response)
	defer release()
	body, version, applied := resultOf(response)
	setVersion(w, version)
	status := http.StatusOK
	if !applied {
		status = http.StatusPreconditionFailed
	}
	replyValues(w, status, body, response.SizeVT())
}

// reservePrevious reserves memory for returning a key's previous value in the response to a write. If the memory
// budget of HTTP bodies has no room, the value is omitted. The request must not fail here, because the write has
// already been applied.
func (h *handler) reservePrevious(r writeResponse) (release func()) {
	previous := r.GetPut().GetPrevious()
	if del := r.GetDelete(); del != nil {
		previous = del.Previous
	}
	if inc := r.GetIncrement(); inc != nil {
		previous = inc.Previous
	}
	release, d := h.reserve(int64(2 * len(previous.GetValue()))) // the value is held twice: as bytes, and as text
	if d != nil {
		previous.Value = nil
		previous.ValueOmitted = true
		return func() {}
	}
	return release
}

// resultOf converts the answer to a write that had no error. It returns the JSON body, the version that the key has
// now, and whether the write's condition held.
func resultOf(r writeResponse) (body any, version uint64, applied bool) {
	switch {
	case r.GetPut() != nil:
		put := r.GetPut()
		body := written{Applied: put.Applied, Version: number(put.Version), Expires: timestamp(put.ExpiryMs), Previous: recordOf(put.Previous, false)}
		return body, present(put.Applied, put.Version, put.Previous), put.Applied
	case r.GetDelete() != nil:
		del := r.GetDelete()
		body := written{Applied: del.Applied, Existed: &del.Existed, Previous: recordOf(del.Previous, false)}
		return body, present(del.Applied, 0, del.Previous), del.Applied
	}
	inc := r.GetIncrement()
	if !inc.GetApplied() {
		return written{Previous: recordOf(inc.GetPrevious(), false)}, inc.GetPrevious().GetVersion(), false
	}
	body = incremented{Value: strconv.FormatInt(inc.Value, 10), Version: number(inc.Version), Expires: timestamp(inc.ExpiryMs)}
	return body, inc.Version, true
}

// writeResponse is the response to a single write, or to one write of a batch.
type writeResponse interface {
	GetPut() *kvpb.PutResponse
	GetDelete() *kvpb.DeleteResponse
	GetIncrement() *kvpb.IncrementResponse
}

// present returns a key's current version after a write. That is the new version if the write was applied, and
// otherwise the previous record's version.
func present(applied bool, written uint64, previous *kvpb.Record) uint64 {
	if applied {
		return written
	}
	return previous.GetVersion()
}
