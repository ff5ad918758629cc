package rest

import (
	"bytes"
	"encoding/json"
	"io"
	"net/http"
	"strconv"

	"github.com/miruvor/miruvor/proto/kvpb"
)

// failure is the JSON form of an error. Its kind and reason have the same names as in the other protocols.
type failure struct {
	Kind         string `json:"kind"`
	Reason       string `json:"reason"`
	Message      string `json:"message"`
	Shard        uint64 `json:"shard,omitempty"`
	Store        uint64 `json:"store,omitempty"`
	Term         uint64 `json:"term,omitempty"`
	RetryAfterMS uint32 `json:"retry_after_ms,omitempty"`
	WrongType    bool   `json:"wrong_type,omitempty"`
}

// failed is the body of an error response.
type failed struct {
	Error failure `json:"error"`
}

func failureOf(d *kvpb.ErrorDetail) failure {
	return failure{
		Kind: d.Kind.Word(), Reason: kvpb.RowOf(d.Reason).Name(), Message: d.Message,
		Shard: d.Shard, Store: d.Store, Term: d.Term, RetryAfterMS: d.RetryAfterMs, WrongType: d.WrongType,
	}
}

// detailOf returns the ErrorDetail of an error. An error without a detail is reported as an unknown outcome.
func detailOf(err error) *kvpb.ErrorDetail {
	if d := kvpb.DetailOf(err); d != nil {
		return d
	}
	return kvpb.Detail(kvpb.Reason_REASON_UNSPECIFIED, "%v", err)
}

// refuse sends an error, with the HTTP status that belongs to the error's reason.
func refuse(w http.ResponseWriter, d *kvpb.ErrorDetail) {
	refuseAs(w, kvpb.RowOf(d.Reason).HTTP, d)
}

// refuseAs sends an error with the given HTTP status, instead of the status that belongs to its reason.
func refuseAs(w http.ResponseWriter, status int, d *kvpb.ErrorDetail) {
	if d.RetryAfterMs > 0 {
		w.Header().Set("Retry-After", strconv.Itoa(int(d.RetryAfterMs+999)/1000))
	}
	if status == http.StatusUnauthorized {
		challenge(w)
	}
	var body bytes.Buffer
	_ = encoder(&body).Encode(failed{failureOf(d)}) // cannot fail for these field types
	w.Header().Set("Content-Type", "application/json")
	// Set Content-Length, so that the client can tell where the response ends before the handler returns. The handler
	// may first spend time discarding the unread request body (see handler.linger).
	w.Header().Set("Content-Length", strconv.Itoa(body.Len()))
	w.WriteHeader(status)
	_, _ = body.WriteTo(w) // an error only means that the client has gone
}

// reply writes a JSON response. It ignores errors, which mean that the client is gone.
func reply(w http.ResponseWriter, status int, body any) {
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(status)
	_ = encoder(w).Encode(body)
}

// replyValues writes a JSON response that contains keys and values of the given total size. A large response is
// encoded in parts, to save memory.
func replyValues(w http.ResponseWriter, status int, body any, size int) {
	if size <= partBytes {
		reply(w, status, body)
		return
	}
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(status)
	_ = encodeInParts(w, body)
	_, _ = io.WriteString(w, "\n")
}

func encoder(w io.Writer) *json.Encoder {
	e := json.NewEncoder(w)
	e.SetEscapeHTML(false)
	return e
}

func invalid(format string, args ...any) *kvpb.ErrorDetail {
	return kvpb.Detail(kvpb.Reason_REASON_INVALID_ARGUMENT, format, args...)
}
