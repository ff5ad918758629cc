package router_test

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/testutil/nettest"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/routertest/livetest"
)

const shopPrefix = "{__ns:shop__}0:"

// oddPrefixes begin keys that look like full keys, but are plain for a client of shop.
var oddPrefixes = []string{shopPrefix, "__ns:shop__:0:", "__db:", "__db:3__:", "{__ns:wiki__}0:", "{__ns:shop2__}0:", "__ns:wiki__:0:", "{__ns:shop"}

// keyTrace checks which keys the calls of a tenant send to the stores.
type keyTrace struct {
	t     *testing.T
	h     *livetest.Fixture
	admin string

	mu   sync.Mutex
	sent strings.Builder
	keys int
}

func traceKeys(t *testing.T, h *livetest.Fixture, admin string) *keyTrace {
	trace := &keyTrace{t: t, h: h, admin: admin}
	h.Play(func(_ ident.StoreID, r *kvpb.Request, _ func() *kvpb.Response) (*kvpb.Response, bool) {
		encoded, _ := r.MarshalVT()
		trace.mu.Lock()
		defer trace.mu.Unlock()
		trace.sent.Write(encoded)
		return nil, false
	})
	return trace
}

// store creates a new plain key in shop.
func (k *keyTrace) store(prefix string) (plain string) {
	k.keys++
	plain = fmt.Sprintf("%skey%dk", prefix, k.keys)
	if _, err := k.h.KV.Put(withToken(k.t, k.admin), &kvpb.PutRequest{Key: []byte(shopPrefix + plain), Value: []byte("1")}); err != nil {
		k.t.Fatal(err)
	}
	return plain
}

// expectPlain makes a call. The stores must get the key, and only behind shop's prefix. The client must not see that prefix.
func (k *keyTrace) expectPlain(name, plain string, call func() (response string)) {
	k.t.Helper()
	k.mu.Lock()
	k.sent.Reset()
	k.mu.Unlock()
	response := call()
	k.mu.Lock()
	defer k.mu.Unlock()
	unique := plain[strings.LastIndex(plain, "key"):]
	if all, prefixed := strings.Count(k.sent.String(), unique), strings.Count(k.sent.String(), shopPrefix+plain); all == 0 || prefixed != all {
		k.t.Errorf("%s: the stores got %s %d times, and %d times as a plain key: %s", name, plain, all, prefixed, response)
	}
	renamed := strings.Contains(response, shopPrefix+plain) || strings.Count(response, unique) != strings.Count(response, plain)
	if renamed && name != "CreateSnapshot" { // its opaque token has full keys
		k.t.Errorf("%s: the response renames %s: %s", name, plain, response)
	}
}

func TestTheTextOfAKeySelectsNothingInAnyCall(t *testing.T) {
	withAndWithoutAuthentication(t, func(t *testing.T, h *livetest.Fixture, tenant, admin string) {
		trace := traceKeys(t, h, admin)
		for _, named := range []bool{true, false} {
			as := func() context.Context { return withToken(t, tenant) }
			if named {
				as = func() context.Context { return selecting(withToken(t, tenant), "shop", "0") }
			}
			for name, text := range borderCalls {
				if !strings.Contains(text, "KEY") {
					continue
				}
				for _, prefix := range oddPrefixes {
					key := trace.store(prefix)
					request, release := withViews(as(), t, h, admin, strings.NewReplacer("KEY", key, ownKey, "k").Replace(text))
					if strings.HasPrefix(name, "Watch") {
						request = strings.Replace(request, `k"`, `k" with_state: true`, 1)
					}
					trace.expectPlain(name, key, func() string { return firstResponse(as(), t, h, kvpb.KV_ServiceDesc.ServiceName, name, request) })
					release()
				}
			}
		}
	})
}

// withViews takes the snapshot or the cut that a request of borderCalls needs.
func withViews(ctx context.Context, t *testing.T, h *livetest.Fixture, admin, text string) (request string, release func()) {
	switch {
	case strings.Contains(text, "SNAPSHOT"):
		made, err := h.KV.CreateSnapshot(ctx, &kvpb.CreateSnapshotRequest{})
		if err != nil {
			t.Fatal(err)
		}
		return strings.Replace(text, "SNAPSHOT", protoText(made.Token), 1), func() { h.KV.ReleaseSnapshot(ctx, &kvpb.ReleaseSnapshotRequest{Token: made.Token}) }
	case strings.Contains(text, "CUT"):
		made, err := h.KV.CreateCut(withToken(t, admin), &kvpb.CreateCutRequest{})
		if err != nil {
			t.Fatal(err)
		}
		return strings.Replace(text, "CUT", protoText(made.Token), 1), func() { h.KV.ReleaseCut(withToken(t, admin), &kvpb.ReleaseCutRequest{Token: made.Token}) }
	}
	return text, func() {}
}

func TestTheTextOfAKeySelectsNothingInAnyRoute(t *testing.T) {
	withAndWithoutAuthentication(t, func(t *testing.T, h *livetest.Fixture, tenant, admin string) {
		trace := traceKeys(t, h, admin)
		for _, selection := range []string{"&namespace=shop", ""} {
			for route := range borderRoutes {
				for _, prefix := range oddPrefixes {
					key := trace.store(prefix)
					trace.expectPlain(route, key, func() string { return callRoute(t, h, tenant, route, key, selection) })
				}
			}
		}
	})
}

// callRoute returns the status and the body for a route of borderRoutes. Of a watch it returns the first part of the state.
func callRoute(t *testing.T, h *livetest.Fixture, token, route, key, parameters string) string {
	method, _, _ := strings.Cut(route, " ")
	target, body := strings.ReplaceAll(borderRoutes[route][0], "KEY", url.QueryEscape(key)), strings.ReplaceAll(borderRoutes[route][1], "KEY", key)
	if !strings.Contains(target, "?") {
		target += "?"
	}
	if route == "GET /v1/watch" {
		target += "&with_state"
	}
	request, _ := http.NewRequestWithContext(livetest.Within(t, time.Minute), method, "http://"+h.Router.HTTPAddr()+target+parameters, strings.NewReader(body))
	request.Header.Set("Authorization", "Bearer "+token)
	response, err := nettest.HTTPClient().Do(request)
	if err != nil {
		t.Fatal(err)
	}
	defer response.Body.Close()
	var text strings.Builder
	for err == nil && (route != "GET /v1/watch" || !strings.Contains(text.String(), "id:")) {
		_, err = io.CopyN(&text, response.Body, 1)
	}
	return response.Status + " " + text.String()
}
