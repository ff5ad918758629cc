package protocols

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"strconv"
	"time"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/tools/internal/history"
)

const httpName = "http"

// httpClient uses the HTTP API. The transport retries a write only if none of it was sent.
type httpClient struct {
	client *http.Client
	base   string
}

const (
	// httpCallers bounds the connection pool.
	httpCallers = 64
	// maxAnswer bounds the size of a response. It can be small, because all values are numbers.
	maxAnswer = 64 << 10
)

func openHTTP(addr string) Client {
	return httpClient{
		client: &http.Client{Transport: &http.Transport{
			DialContext:         (&net.Dialer{Timeout: dialTakes}).DialContext,
			MaxIdleConnsPerHost: httpCallers, IdleConnTimeout: time.Minute, DisableCompression: true,
		}},
		base: "http://" + addr,
	}
}

func (d httpClient) Name() string          { return httpName }
func (d httpClient) Can(history.Call) bool { return true }

func (d httpClient) Close() error {
	d.client.CloseIdleConnections()
	return nil
}

func (d httpClient) Ask(ctx context.Context, in history.Input) (history.Output, error) {
	r, err := d.request(ctx, in)
	if err != nil {
		return history.Output{}, refused{err}
	}
	answer, err := d.client.Do(r)
	if err != nil {
		return history.Output{}, unsent(err)
	}
	defer answer.Body.Close()
	body, err := io.ReadAll(io.LimitReader(answer.Body, maxAnswer))
	if err != nil {
		return history.Output{}, err
	}
	if in.Call == history.Read && answer.StatusCode == http.StatusOK {
		version, err := strconv.ParseUint(answer.Header.Get("X-Miruvor-Version"), 10, 64)
		if err != nil {
			return history.Output{}, fmt.Errorf("a value without its version: %w", err)
		}
		return shown(body, version)
	}
	return outputOf(in, body)
}

func (d httpClient) request(ctx context.Context, in history.Input) (*http.Request, error) {
	path, ask := d.base+"/v1/kv/"+url.PathEscape(in.Key), url.Values{}
	method, body := http.MethodPut, number(in.Value)
	switch in.Call {
	case history.Read:
		method, body = http.MethodGet, nil
	case history.Delete, history.Take:
		method, body = http.MethodDelete, nil
	case history.Increment:
		method, body = http.MethodPost, nil
		path = d.base + "/v1/increment/" + url.PathEscape(in.Key)
		ask.Set("delta", strconv.FormatInt(in.Value, 10))
	case history.Swap:
		// A swap without a version compares the old value. That needs a batch request, because HTTP headers can
		// compare only versions.
		if in.Version == 0 {
			method, body = http.MethodPost, batchOf(in)
			path = d.base + "/v1/batch"
		}
	case history.Put, history.Create, history.Replace, history.Exchange: // these use the default method, PUT
	}
	if in.Call == history.Exchange || in.Call == history.Take {
		ask.Set("return_previous", "true")
	}
	ask.Set("timeout", routerTimeout(ctx))
	r, err := http.NewRequestWithContext(ctx, method, path+"?"+ask.Encode(), bytes.NewReader(body))
	if err != nil {
		return nil, err
	}
	guard(r.Header, in)
	return r, nil
}

// routerTimeout returns the timeout to send to the router with a request. It is a little shorter than the time left
// in ctx. So the router gives up first, and its error still reaches the caller.
func routerTimeout(ctx context.Context) string {
	deadline, ok := ctx.Deadline()
	if !ok {
		return "10s"
	}
	return (time.Until(deadline) * 9 / 10).Round(time.Millisecond).String()
}

// guard sets the headers that express the condition of a put.
func guard(h http.Header, in history.Input) {
	switch {
	case in.Call == history.Create:
		h.Set("If-None-Match", "*")
	case in.Call == history.Replace:
		h.Set("If-Match", "*")
	case in.Call == history.Swap && in.Version != 0:
		h.Set("If-Match", strconv.Quote(strconv.FormatUint(in.Version, 10)))
	}
}

func batchOf(in history.Input) []byte {
	return fmt.Appendf(nil, `{"operations":[{"op":"put","key":%q,"value":"%d","if_value":"%d"}]}`, in.Key, in.Value, in.From)
}

// responseBody holds the fields of any JSON response.
type responseBody struct {
	Found    *bool  `json:"found"`
	Applied  *bool  `json:"applied"`
	Existed  bool   `json:"existed"`
	Version  uint64 `json:"version,string"`
	Value    string `json:"value"`
	Previous *struct {
		Value   string `json:"value"`
		Version uint64 `json:"version,string"`
	} `json:"previous"`
	Answers []responseBody `json:"answers"`
	Error   *failureAnswer `json:"error"`
}

// failureAnswer is the error in an HTTP response. docs/reference/errors.md lists its kinds and reasons.
type failureAnswer struct{ Kind, Reason, Message string }

func (f *failureAnswer) Error() string { return fmt.Sprintf("%s %s: %s", f.Kind, f.Reason, f.Message) }

// outputOf parses a response. If the response is malformed, the call's outcome is unknown.
func outputOf(in history.Input, body []byte) (history.Output, error) {
	var s responseBody
	if err := json.Unmarshal(body, &s); err != nil {
		return history.Output{}, fmt.Errorf("%w: %q", err, body)
	}
	if len(s.Answers) == 1 {
		s = s.Answers[0]
	}
	switch {
	case s.Error != nil && s.Error.Kind == kvpb.Kind_KIND_REFUSED.Word():
		return history.Output{}, refused{s.Error}
	case s.Error != nil:
		return history.Output{}, s.Error
	case s.Found != nil:
		return history.Output{}, nil
	case in.Call == history.Increment && s.Value != "":
		return shown([]byte(s.Value), s.Version)
	case s.Applied == nil:
		return history.Output{}, fmt.Errorf("the router answers %q", body)
	case in.Call == history.Delete:
		return history.Output{Held: s.Existed}, nil
	case in.Call == history.Exchange || in.Call == history.Take:
		if s.Previous == nil {
			return history.Output{Version: s.Version}, nil
		}
		return shown([]byte(s.Previous.Value), s.Version)
	}
	out := history.Output{Held: *s.Applied, Version: s.Version}
	if !out.Held && s.Previous != nil {
		out.Version = s.Previous.Version
	}
	return out, nil
}

// unsent marks the error of a failed dial as a refusal, because nothing was sent. After any other error the
// outcome is unknown.
func unsent(err error) error {
	var op *net.OpError
	if errors.As(err, &op) && op.Op == "dial" {
		return refused{err}
	}
	return err
}
