package rest

import (
	"context"
	"encoding/json"
	"net/http"
	"unicode/utf8"

	"github.com/miruvor/miruvor/proto/kvpb"
)

const maxOperations = 1024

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

func checkJSON(body []byte, what string) *kvpb.ErrorDetail {
	if !utf8.Valid(body) {
		return invalid("the %s is not JSON in UTF-8: give keys and values that are no text in base64", what)
	}
	if !json.Valid(body) {
		return invalid("the %s does not parse: %v", what, json.Unmarshal(body, &struct{}{}))
	}
	return nil
}
