package rest_test

import (
	"bytes"
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/router"
	"github.com/miruvor/miruvor/router/client"
	"github.com/miruvor/miruvor/router/routertest/livetest"
)

func TestAnHTTPBatchGetsACollectionOnlyWithTypesOrASelection(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		h := livetest.Open(t, 2, router.Config{})
		livetest.MustLoad(t, h.Client(t, client.Options{}), "h", livetest.HashPiece(0, 1, true))
		for _, c := range []struct{ query, field, want string }{
			{"", "", `"wrong_type":true`},
			{"", `"with_types":true,`, `"type":"hash"`},
			{"?database=0", "", `"type":"hash"`},
			{"?database=0", `"with_types":false,`, `"wrong_type":true`},
		} {
			status, body := h.HTTP(t, "POST", "/v1/batch"+c.query, `{`+c.field+`"operations":[{"op":"get","key":"h"}]}`)
			if status != http.StatusOK || !strings.Contains(body, c.want) {
				t.Errorf("%+v: %d %s", c, status, body)
			}
		}
	})
}

func TestHTTPShowsTheTypeOfACollection(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		h := livetest.Open(t, 2, router.Config{})
		livetest.MustLoad(t, h.Client(t, client.Options{}), "h", livetest.HashPiece(0, 1, true))
		for _, step := range []struct {
			method, path string
			status       int
			body         string
		}{
			{"GET", "/v1/kv/h", http.StatusBadRequest, `"wrong_type":true`},
			{"GET", "/v1/kv/h?with_types", http.StatusOK, ""},
			{"HEAD", "/v1/kv/h", http.StatusOK, ""},
			{"GET", "/v1/scan?with_types=false", http.StatusBadRequest, "with_types"},
			{"GET", "/v1/scan", http.StatusOK, `"type":"hash"`},
			{"DELETE", "/v1/kv/h", http.StatusOK, `"existed":true`},
		} {
			if status, body := h.HTTP(t, step.method, step.path, ""); status != step.status || !strings.Contains(body, step.body) || strings.Contains(body, `"value"`) {
				t.Errorf("%s %s: %d %s", step.method, step.path, status, body)
			}
		}
	})
}

func TestAnHTTPBatchWithTypesReadsACollectionWithoutAnError(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		h := livetest.Open(t, 2, router.Config{})
		livetest.MustLoad(t, h.Client(t, client.Options{}), "h", livetest.HashPiece(0, 1, true))
		h.Put(t, "s", "text")
		for _, flags := range []string{`"with_types":true`, `"with_types":true,"one_moment":true`} {
			status, body := h.HTTP(t, http.MethodPost, "/v1/batch", `{`+flags+`,"operations":[{"op":"get","key":"h"},{"op":"get","key":"s"}]}`)
			if status != http.StatusOK || !strings.Contains(body, `{"found":true,"type":"hash","version"`) || !strings.Contains(body, `{"found":true,"value":"text"`) {
				t.Errorf("%s: %d %s", flags, status, body)
			}
		}
	})
}

func TestACollectionIsReadFromAnOffsetUpToALimit(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		h := livetest.Open(t, 2, router.Config{})
		c := h.Client(t, client.Options{})
		element := func(words string) client.Element { return bytes.Fields([]byte(words)) }
		livetest.MustLoad(t, c, "list", client.Piece{Type: client.TypeList, Last: true, Elements: []client.Element{element("a"), element("b"), element("c")}})
		livetest.MustLoad(t, c, "stream", client.Piece{Type: client.TypeStream, Last: true, Elements: []client.Element{
			element("stream 2-0 2 0-0"), element("entry 1-0 f a"), element("entry 2-0 f b"), element("group g 0-0 0"), element("group h 0-0 0"),
		}})
		for path, want := range map[string]string{
			"list?limit=2":                    "[{a } {b }] 2",
			"list?limit=3":                    "[{a } {b } {c }] 0",
			"list?limit=18446744073709551615": "[{a } {b } {c }] 0",
			"list?offset=1&limit=1":           "[{b }] 2",
			"list?offset=2":                   "[{c }] 0",
			"list?offset=9&limit=1":           "[] 0",
			"stream?limit=2":                  "[{ 1-0}] 2",
			"stream?offset=2&limit=1":         "[{ 2-0}] 0", // no empty pages follow for the groups
		} {
			status, body := h.HTTP(t, "GET", "/v1/collection/"+path, "")
			var got struct {
				Elements   []struct{ Value, ID string }
				NextOffset uint64 `json:"next_offset"`
			}
			if err := json.Unmarshal([]byte(body), &got); err != nil || status != http.StatusOK || fmt.Sprint(got.Elements, got.NextOffset) != want {
				t.Errorf("%s: %d %s, want %s", path, status, body, want)
			}
		}
		for _, query := range []string{"offset=-1", "offset=18446744073709551615", "limit=x", "offset=1&page_token=AAAAAAAAAAEAAAAAAAAAAQ"} {
			if status, body := h.HTTP(t, "GET", "/v1/collection/list?"+query, ""); status != http.StatusBadRequest {
				t.Errorf("%s: %d %s", query, status, body)
			}
		}
	})
}

func TestATransactionThatGetsALongStringWritesNothing(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		h := livetest.Open(t, 2, router.Config{})
		long := client.Piece{Type: client.TypeBitmap, Elements: []client.Element{{[]byte("5000000"), nil}}, Last: true}
		livetest.MustLoad(t, h.Client(t, client.Options{}), "k", long)
		status, body := h.HTTP(t, http.MethodPost, "/v1/txn", `{"then":[{"op":"get","key":"k"},{"op":"delete","key":"k"}]}`)
		if status != http.StatusRequestEntityTooLarge {
			t.Errorf("the transaction has the status %d: %s", status, body)
		}
		if status, _ := h.HTTP(t, http.MethodHead, "/v1/kv/k", ""); status != http.StatusOK {
			t.Errorf("the key then has the status %d", status)
		}
	})
}
