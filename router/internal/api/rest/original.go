package rest

import (
	"io"
	"net/http"

	"github.com/miruvor/miruvor/proto/kvpb"
)

// originalRoutes returns the routes of Miruvor's legacy HTTP API, which take keys and values in the path and answer
// in plain text. They exist for programs that were written against that API. openapi.json does not list them.
func (h *handler) originalRoutes() []route {
	return []route{
		{"GET", "/{$}", h.originalIndex},
		{"GET", "/read/{key}", h.originalRead},
		{"POST", "/write/{key}/{value}", h.originalWrite},
		{"PUT", "/update/{key}/{value}", h.originalUpdate},
		{"DELETE", "/delete/{key}", h.originalDelete},
	}
}

func (h *handler) originalIndex(w http.ResponseWriter, _ *http.Request) {
	replyText(w, http.StatusOK, "Miruvor\n\nGET /v1/openapi.json says what is served here.\n")
}

func (h *handler) originalRead(w http.ResponseWriter, r *http.Request) {
	get := &kvpb.GetRequest{Key: []byte(r.PathValue("key"))}
	h.original(w, r, &kvpb.Request{Call: &kvpb.Request_Get{Get: get}}, func(response *kvpb.Response) (bool, string) {
		return response.GetGet().GetFound(), string(response.GetGet().GetValue())
	})
}

func (h *handler) originalWrite(w http.ResponseWriter, r *http.Request) {
	h.originalPut(w, r, nil)
}

// originalUpdate serves PUT /update of the legacy HTTP API. It writes a key only if the key already exists.
func (h *handler) originalUpdate(w http.ResponseWriter, r *http.Request) {
	h.originalPut(w, r, &kvpb.Condition{Is: &kvpb.Condition_Present{Present: true}})
}

func (h *handler) originalPut(w http.ResponseWriter, r *http.Request, only *kvpb.Condition) {
	put := &kvpb.PutRequest{Key: []byte(r.PathValue("key")), Value: []byte(r.PathValue("value")), Condition: only}
	h.original(w, r, &kvpb.Request{Call: &kvpb.Request_Put{Put: put}}, func(response *kvpb.Response) (bool, string) {
		return response.GetPut().GetApplied(), "ok\n"
	})
}

func (h *handler) originalDelete(w http.ResponseWriter, r *http.Request) {
	del := &kvpb.DeleteRequest{Key: []byte(r.PathValue("key"))}
	h.original(w, r, &kvpb.Request{Call: &kvpb.Request_Delete{Delete: del}}, func(response *kvpb.Response) (bool, string) {
		return response.GetDelete().GetExisted(), "ok\n"
	})
}

// original executes a request of the legacy HTTP API, and responds in plain text.
func (h *handler) original(w http.ResponseWriter, r *http.Request, request *kvpb.Request, read func(*kvpb.Response) (found bool, body string)) {
	if d := noCondition(r.Header, "use /v1/kv/{key}"); d != nil && request.GetGet() == nil {
		refuse(w, d)
		return
	}
	q := queryOf(r)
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
	release, d := h.reserve(int64(2 * len(response.GetGet().GetValue()))) // the value is held twice: as bytes, and as text
	if d != nil {
		refuse(w, d)
		return
	}
	defer release()
	if found, body := read(response); found {
		replyText(w, http.StatusOK, body)
		return
	}
	replyText(w, http.StatusNotFound, "not found\n")
}

func replyText(w http.ResponseWriter, status int, body string) {
	w.Header().Set("Content-Type", "text/plain; charset=utf-8")
	w.WriteHeader(status)
	_, _ = io.WriteString(w, body) // an error only means that the client has gone
}
