package rest

import (
	"context"
	"encoding/json"
	"net/http"
	"unicode/utf8"

	"github.com/miruvor/miruvor/proto/kvpb"
)

const (
	maxOperations = 1024
	// objectBytes is the memory that an operation or a comparison takes when it is parsed, together with its answer.
	objectBytes = 512
	// maxObjects is more than a parser accepts. A transaction may have maxOperations records beside its other parts.
	maxObjects = 3*maxOperations + 1
)

// serveOperations serves a batch or a transaction. If the headers, body and URL parameters are valid, it calls
// "execute", which writes the response. The body stays charged to the memory budget until "execute" returns, because
// the parsed operations point into the body. The parameter "what" names the kind of request in error messages.
func serveOperations[T any](
	h *handler, w http.ResponseWriter, r *http.Request, what string,
	parse func(body []byte, maxValueBytes int64) (T, *kvpb.ErrorDetail),
	execute func(context.Context, http.ResponseWriter, T),
) {
	if d := noCondition(r.Header, "give each operation its own, such as if_version"); d != nil {
		refuse(w, d)
		return
	}
	body, release, ok := h.content(w, r, h.config.MaxBatchBytes, what)
	if !ok {
		return
	}
	defer release()
	if d := checkCharset(r.Header, body); d != nil {
		refuseAs(w, http.StatusUnsupportedMediaType, d)
		return
	}
	releaseParsed, d := h.reserve(int64(min(countObjects(body), maxObjects) * objectBytes))
	if d != nil {
		refuse(w, d)
		return
	}
	defer releaseParsed()
	operations, d := parse(body, h.config.MaxValueBytes)
	if d != nil {
		refuse(w, d)
		return
	}
	// The timeout starts here, so a slow upload does not use it up.
	q := queryOf(r)
	ctx, cancel := q.withTimeout(r, h.config.DefaultTimeout)
	defer cancel()
	if d := q.done(); d != nil {
		refuse(w, d)
		return
	}
	execute(ctx, w, operations)
}

// countObjects counts the opening braces outside strings.
func countObjects(body []byte) (n int) {
	quoted := false
	for i := 0; i < len(body); i++ {
		switch c := body[i]; {
		case c == '\\':
			i++
		case c == '"':
			quoted = !quoted
		case c == '{' && !quoted:
			n++
		}
	}
	return n
}

func checkJSON(body []byte, what string) *kvpb.ErrorDetail {
	if !utf8.Valid(body) {
		return invalid("the %s is not JSON in UTF-8: give keys and values that are no text in base64", what)
	}
	if !json.Valid(body) {
		return invalid("the %s does not parse: %v", what, json.Unmarshal(body, &struct{}{}))
	}
	return nil
}
