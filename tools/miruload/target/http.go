package target

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strconv"
	"time"

	"github.com/miruvor/miruvor/proto/kvpb"
)

// httpKV uses a router's HTTP API, with keep-alive connections.
type httpKV struct {
	client    *http.Client
	kv        string // the URL prefix of all keys
	scanURL   string
	batchURL  string
	end       string // where scans end
	namespace string
	// authorization is the value of the Authorization header, or empty.
	authorization string
}

// maxErrorBody bounds how much of the body of an error response is read.
const maxErrorBody = 64 << 10

func openHTTP(ctx context.Context, o Options) (KV, error) {
	base := "http://" + o.Endpoints[0]
	if o.TLS != nil {
		base = "https://" + o.Endpoints[0]
	}
	h := httpKV{
		client: &http.Client{Transport: &http.Transport{
			// Keep a connection for each concurrent request, because a connection carries only one request at a time.
			MaxIdleConns: o.Callers, MaxIdleConnsPerHost: max(o.Callers, 1), IdleConnTimeout: time.Minute,
			DisableCompression: true, TLSClientConfig: o.TLS,
		}},
		kv: base + "/v1/kv/", scanURL: base + "/v1/scan", authorization: o.Login.Header(),
		batchURL: base + "/v1/batch", end: string(prefixEnd(o.Prefix)), namespace: o.Namespace,
	}
	if _, _, err := h.Get(ctx, o.probeKey()); err != nil {
		h.Close()
		return nil, err
	}
	return h, nil
}

func (h httpKV) Get(ctx context.Context, key []byte) ([]byte, bool, error) {
	answer, err := h.ask(ctx, http.MethodGet, h.kv+url.PathEscape(string(key)), nil)
	if err != nil {
		return nil, false, err
	}
	defer answer.Body.Close()
	switch answer.StatusCode {
	case http.StatusOK:
		value, err := io.ReadAll(answer.Body)
		return value, true, err
	case http.StatusNotFound:
		return nil, false, absent(answer)
	}
	return nil, false, failed(answer)
}

func (h httpKV) Put(ctx context.Context, key, value []byte) error {
	answer, err := h.ask(ctx, http.MethodPut, h.kv+url.PathEscape(string(key)), value)
	if err != nil {
		return err
	}
	defer answer.Body.Close()
	if answer.StatusCode != http.StatusOK {
		return failed(answer)
	}
	_, err = io.Copy(io.Discard, answer.Body) // Read the body to its end, so that the connection can be reused.
	return err
}

func (h httpKV) Scan(ctx context.Context, start []byte, limit int) (records int, err error) {
	ask := url.Values{"start": {string(start)}, "limit": {strconv.Itoa(limit)}}
	if h.end != "" {
		ask.Set("end", h.end)
	}
	ask.Set("with_types", "true")
	r, err := http.NewRequestWithContext(ctx, http.MethodGet, h.scanURL+"?"+ask.Encode(), nil)
	if err != nil {
		return 0, err
	}
	r.Header.Set("Accept", "application/x-ndjson")
	answer, err := h.do(r)
	if err != nil {
		return 0, err
	}
	defer answer.Body.Close()
	if answer.StatusCode != http.StatusOK {
		return 0, failed(answer)
	}
	lines := bufio.NewScanner(answer.Body)
	lines.Buffer(nil, maxLine)
	for lines.Scan() {
		var line struct {
			Key   *json.RawMessage `json:"key"`
			Error json.RawMessage  `json:"error"`
		}
		switch err := json.Unmarshal(lines.Bytes(), &line); {
		case err != nil:
			return records, err
		case line.Error != nil:
			return records, httpFailure{answer.StatusCode, lines.Bytes()}
		case line.Key != nil:
			records++
		}
	}
	return records, lines.Err()
}

// maxLine bounds a line of a scan's HTTP response. It has room for the largest record in JSON.
const maxLine = 16 << 20

func (h httpKV) ask(ctx context.Context, method, where string, body []byte) (*http.Response, error) {
	r, err := http.NewRequestWithContext(ctx, method, where, bytes.NewReader(body))
	if err != nil {
		return nil, err
	}
	return h.do(r)
}

func (h httpKV) do(r *http.Request) (*http.Response, error) {
	if h.authorization != "" {
		r.Header.Set("Authorization", h.authorization)
	}
	if h.namespace != "" {
		query := r.URL.Query()
		query.Set("namespace", h.namespace)
		r.URL.RawQuery = query.Encode()
	}
	return h.client.Do(r)
}

// absent returns nil if a response says that the key is missing. For any other response, such as a 404 for an unknown
// URL, it returns an error.
func absent(answer *http.Response) error {
	body, err := io.ReadAll(io.LimitReader(answer.Body, maxErrorBody))
	if err != nil {
		return err
	}
	var is struct {
		Found *bool `json:"found"`
	}
	if json.Unmarshal(body, &is) == nil && is.Found != nil {
		return nil
	}
	return httpFailure{answer.StatusCode, body}
}

func failed(answer *http.Response) error {
	body, err := io.ReadAll(io.LimitReader(answer.Body, maxErrorBody))
	if err != nil {
		return err
	}
	return httpFailure{answer.StatusCode, body}
}

// httpFailure is a response with an error status.
type httpFailure struct {
	status int
	body   []byte
}

func (f httpFailure) Error() string {
	return fmt.Sprintf("status %d: %s", f.status, bytes.TrimSpace(f.body))
}

func (h httpKV) Explain(err error) Failure {
	var f httpFailure
	if !errors.As(err, &f) {
		return Failure{Reason: "unknown: " + err.Error()}
	}
	var said struct {
		Error struct {
			Kind   string `json:"kind"`
			Reason string `json:"reason"`
		} `json:"error"`
	}
	if json.Unmarshal(f.body, &said) != nil || said.Error.Kind == "" {
		return Failure{Reason: fmt.Sprintf("unknown status %d", f.status)}
	}
	return Failure{
		Refused: said.Error.Kind == kvpb.Kind_KIND_REFUSED.Word(),
		Reason:  said.Error.Kind + " " + said.Error.Reason,
		Denied:  denied(err),
	}
}

func (h httpKV) Close() error {
	h.client.CloseIdleConnections()
	return nil
}
