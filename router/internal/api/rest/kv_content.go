package rest

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net/http"
	"time"

	"github.com/miruvor/miruvor/proto/kvpb"
)

// excerpt is the part of a value that a response needs.
type excerpt struct {
	data []byte
	// offset is where the data begins, and length is that of the whole value.
	offset, length int64
}

func (e excerpt) reader() io.ReadSeeker { return io.NewSectionReader(e, 0, e.length) }

// ReadAt fails outside the excerpt.
func (e excerpt) ReadAt(p []byte, at int64) (int, error) {
	return bytes.NewReader(e.data).ReadAt(p, at-e.offset)
}

// readContent reads a key for a GET or HEAD. If the response may not need the whole value, it reads the record without
// the value first. Both results are of one version.
func (h *handler) readContent(ctx context.Context, r *http.Request, get *kvpb.GetRequest) (*kvpb.GetResponse, excerpt, error) {
	if r.Method == http.MethodHead || r.Header.Get("If-None-Match") != "" || r.Header.Get("Range") != "" {
		got, err := h.read(ctx, &kvpb.GetRequest{Key: get.Key, Stale: get.Stale, WithTypes: get.WithTypes, OmitValue: true})
		if !got.GetFound() || r.Method == http.MethodHead {
			return got, excerpt{length: int64(got.GetLength())}, err
		}
		if content, ok := h.readExcerpt(ctx, r, get, got); ok {
			return got, content, nil
		}
	}
	got, err := h.read(ctx, get)
	return got, excerpt{data: got.GetValue(), length: int64(len(got.GetValue()))}, err
}

func (h *handler) read(ctx context.Context, get *kvpb.GetRequest) (*kvpb.GetResponse, error) {
	response, err := h.config.KV.Do(ctx, &kvpb.Request{Call: &kvpb.Request_Get{Get: get}})
	return response.GetGet(), err
}

// readExcerpt reads what the response needs of a record's value. It returns false if the whole value must be read, which
// includes that the key has changed, or that its store is too old to return a range.
func (h *handler) readExcerpt(ctx context.Context, r *http.Request, get *kvpb.GetRequest, record *kvpb.GetResponse) (excerpt, bool) {
	content := excerpt{length: int64(record.Length)}
	if record.Type != kvpb.ValueType_VALUE_TYPE_STRING {
		return content, false
	}
	planned := dryRun(r, record.Version, content)
	if planned.status >= http.StatusMultipleChoices {
		return content, true
	}
	var last int64
	if _, err := fmt.Sscanf(planned.header.Get("Content-Range"), "bytes %d-%d", &content.offset, &last); err != nil || h.config.GetRange == nil {
		return content, false
	}
	part, err := h.config.GetRange(ctx, get, content.offset, last)
	content.data = part.GetValue()
	return content, err == nil && part.Version == record.Version
}

// dryRun lets package http evaluate the conditions and ranges of a request.
func dryRun(r *http.Request, version uint64, content excerpt) *headerRecorder {
	w := &headerRecorder{header: http.Header{"Content-Type": nil}}
	setVersion(w, version)
	http.ServeContent(w, &http.Request{Method: http.MethodHead, Header: r.Header}, "", time.Time{}, content.reader())
	return w
}

// headerRecorder is an http.ResponseWriter that discards the body.
type headerRecorder struct {
	header http.Header
	status int
}

func (w *headerRecorder) Header() http.Header       { return w.header }
func (w *headerRecorder) WriteHeader(status int)    { w.status = status }
func (*headerRecorder) Write(p []byte) (int, error) { return len(p), nil }
