package fairness

import (
	"bytes"
	"context"
	"encoding/json/v2"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"
)

type httpPort struct {
	client     *http.Client
	addr, user string
}

func connectHTTP(ctx context.Context, addr, user string) (port, error) {
	c := &http.Client{Transport: &http.Transport{MaxIdleConnsPerHost: 1000}}
	context.AfterFunc(ctx, c.CloseIdleConnections)
	return httpPort{c, addr, user}, nil
}

// open returns the body of a successful response. A missing key counts as a success.
func (c httpPort) open(ctx context.Context, method, route string, body io.Reader) (io.ReadCloser, error) {
	request, err := http.NewRequestWithContext(ctx, method, "http://"+c.addr+"/v1/"+route, body)
	if err != nil {
		return nil, err
	}
	request.SetBasicAuth(c.user, password)
	response, err := c.client.Do(request)
	if err != nil {
		return nil, err
	}
	if response.StatusCode == http.StatusOK || (response.StatusCode == http.StatusNotFound && strings.HasPrefix(route, "kv/")) {
		return response.Body, nil
	}
	defer response.Body.Close()
	complaint, _ := io.ReadAll(response.Body) // The status says enough without it.
	return nil, fmt.Errorf("%s: %s", response.Status, complaint)
}

func (c httpPort) do(ctx context.Context, method, route string, body io.Reader) error {
	reply, err := c.open(ctx, method, route, body)
	if err != nil {
		return err
	}
	return discard(reply)
}

func discard(reply io.ReadCloser) error {
	defer reply.Close()
	_, err := io.Copy(io.Discard, reply)
	return err
}

func (c httpPort) put(ctx context.Context, key, value string) error {
	return c.do(ctx, http.MethodPut, "kv/"+key, strings.NewReader(value))
}

func (c httpPort) get(ctx context.Context, key string) error {
	return c.do(ctx, http.MethodGet, "kv/"+key, nil)
}

func (c httpPort) putAll(ctx context.Context, keys []string, value string) error {
	ops := make([]map[string]string, len(keys))
	for i, key := range keys {
		ops[i] = map[string]string{"op": "put", "key": key, "value": value}
	}
	body, err := json.Marshal(map[string]any{"then": ops})
	if err != nil {
		return err
	}
	return c.do(ctx, http.MethodPost, "txn", bytes.NewReader(body))
}

func (c httpPort) list(ctx context.Context, prefix string) error {
	for query := (url.Values{"prefix": {prefix}, "limit": {"1000"}}); ; {
		reply, err := c.open(ctx, http.MethodGet, "scan?"+query.Encode(), nil)
		if err != nil {
			return err
		}
		var page struct {
			Next string `json:"next_page_token"`
		}
		err = json.UnmarshalRead(reply, &page)
		reply.Close()
		if err != nil || page.Next == "" {
			return err
		}
		query.Set("page_token", page.Next)
	}
}

func httpBehaviours(s size) []behaviour {
	// Each watch takes a connection.
	return append(commonBehaviours(s), watches(s.watches()/4, func(ctx context.Context, c port) error {
		events, err := c.(httpPort).open(ctx, http.MethodGet, "watch?prefix="+watched, nil)
		if err == nil {
			go func() { _ = discard(events) }()
		}
		return err
	}))
}
