package rest

import (
	"net/http"
	"net/url"
	"strings"
	"testing"

	"github.com/miruvor/miruvor/proto/kvpb"
)

func TestArbitraryBytesRoundTrip(t *testing.T) {
	h := open(t, Config{})
	for _, key := range []string{
		"plain", "a/b", "/", "a//b", "..", "./x", "100%", "a b+c", "\x00\xff", "ключ", "?q=1&r#f", "trailing/", strings.Repeat("\xfe", 4096),
	} {
		value := "value of " + key + "\x00\r\n\xff"
		path := "/v1/kv/" + strings.ReplaceAll(url.PathEscape(key), ".", "%2E")
		h.do("PUT", path, value).want(t, http.StatusOK)
		got := h.do("GET", path, "").want(t, http.StatusOK)
		if got.body != value {
			t.Errorf("%q: %q came back", key, got.body)
		}
		if !h.data.Get(key).Found {
			t.Errorf("%q was not written", key)
		}
		if version := got.header.Get("X-Miruvor-Version"); got.header.Get("ETag") != `"`+version+`"` || version == "" {
			t.Errorf("%q: version %q, ETag %s", key, version, got.header.Get("ETag"))
		}
	}
	h.do("PUT", "/v1/kv/as/it/stands", "x").want(t, http.StatusOK)
	if !h.data.Get("as/it/stands").Found {
		t.Error("a slash cannot stand as it is")
	}
}

// Cleaning a path would change the key, so the request is refused, not redirected.
func TestAPathIsNotCleaned(t *testing.T) {
	h := open(t, Config{})
	for _, path := range []string{"/v1/kv/a//b", "/v1/kv/a/./b", "/v1/kv/a/../b", "//v1/kv/a"} {
		got := h.do("PUT", path, "x").want(t, http.StatusBadRequest)
		if !strings.Contains(got.body, "%2F") {
			t.Errorf("%s: %s", path, got.body)
		}
	}
	if h.data.Len() > 0 {
		t.Errorf("something was written: %v", h.data.Scan(&kvpb.ScanRequest{}))
	}
}

func TestConditions(t *testing.T) {
	h := open(t, Config{})
	h.do("GET", "/v1/kv/k", "").want(t, http.StatusNotFound).says(t, `{"found":false}`)
	h.do("PUT", "/v1/kv/k", "no", "If-Match: *").want(t, http.StatusPreconditionFailed).says(t, `{"applied":false}`)
	first := h.do("PUT", "/v1/kv/k", "1", "If-None-Match: *").want(t, http.StatusOK)
	taken := h.do("PUT", "/v1/kv/k", "no", "If-None-Match: *").want(t, http.StatusPreconditionFailed)
	taken.says(t, `{"applied":false,"previous":{"key":"k","value":"1","version":"281474976710657"}}`)
	if taken.header.Get("ETag") != first.header.Get("ETag") {
		t.Errorf("the ETag is %s, not that of what is there, %s", taken.header.Get("ETag"), first.header.Get("ETag"))
	}
	second := h.do("PUT", "/v1/kv/k?return_previous", "2", "If-Match: "+first.header.Get("ETag")).want(t, http.StatusOK)
	second.says(t, `{"applied":true,"version":"281474976710658","previous":{"key":"k","value":"1","version":"281474976710657"}}`)
	h.do("PUT", "/v1/kv/k", "no", "If-Match: "+first.header.Get("ETag")).want(t, http.StatusPreconditionFailed)
	h.do("DELETE", "/v1/kv/k", "", "If-Match: "+first.header.Get("X-Miruvor-Version")).want(t, http.StatusPreconditionFailed)
	h.do("DELETE", "/v1/kv/k", "", "If-Match: "+second.header.Get("X-Miruvor-Version")).want(t, http.StatusOK).says(t, `{"applied":true,"existed":true}`)
	h.do("DELETE", "/v1/kv/k", "").want(t, http.StatusOK).says(t, `{"applied":true,"existed":false}`)
}

// Ignoring a condition could lose an update.
func TestUnsupportedConditionsAreRefused(t *testing.T) {
	h := open(t, Config{})
	for _, headers := range [][]string{
		{"If-Match: W/\"5\""},
		{"If-Match: \"5\", \"6\""},
		{"If-Match: \"five\""},
		{"If-None-Match: \"5\""},
		{"If-Match: *", "If-None-Match: *"},
		{"If-Match: \"5\"", "If-Match: \"6\""},
		{"If-Unmodified-Since: Sat, 29 Oct 1994 19:43:31 GMT"},
	} {
		for _, method := range []string{"PUT", "DELETE"} {
			if got := h.do(method, "/v1/kv/k", "x", headers...).want(t, http.StatusBadRequest); got.reason() != "refused INVALID_ARGUMENT" {
				t.Errorf("%v: %s", headers, got.body)
			}
		}
	}
}

func TestReadsSupportConditionsAndRanges(t *testing.T) {
	h := open(t, Config{})
	tag := h.do("PUT", "/v1/kv/k", "0123456789").want(t, http.StatusOK).header.Get("ETag")
	if got := h.do("GET", "/v1/kv/k", "", "If-None-Match: "+tag).want(t, http.StatusNotModified); got.body != "" {
		t.Error(got.body)
	}
	h.do("GET", "/v1/kv/k", "", "If-None-Match: \"1\", \"2\"").want(t, http.StatusOK)
	h.do("GET", "/v1/kv/k", "", "If-Match: \"1\"").want(t, http.StatusPreconditionFailed)
	h.do("GET", "/v1/kv/gone", "", "If-Match: *").want(t, http.StatusPreconditionFailed)
	if got := h.do("GET", "/v1/kv/k", "", "Range: bytes=2-4").want(t, http.StatusPartialContent); got.body != "234" {
		t.Error(got.body)
	}
	head := h.do("HEAD", "/v1/kv/k", "").want(t, http.StatusOK)
	if head.body != "" || head.header.Get("Content-Length") != "10" {
		t.Errorf("%q %v", head.body, head.header)
	}
	if got := head.header.Get("X-Content-Type-Options"); got != "nosniff" {
		t.Error("a browser may take a value for a page")
	}
}

func TestExpiry(t *testing.T) {
	h := open(t, Config{})
	for query, want := range map[string]*kvpb.Expiry{
		"":                {},
		"?ttl=30":         {Is: &kvpb.Expiry_TtlMs{TtlMs: 30_000}},
		"?ttl=1m30s":      {Is: &kvpb.Expiry_TtlMs{TtlMs: 90_000}},
		"?ttl=1us":        {Is: &kvpb.Expiry_TtlMs{TtlMs: 1}},
		"?keep_ttl":       {Is: &kvpb.Expiry_Keep{Keep: true}},
		"?keep_ttl=false": {},
	} {
		h.do("PUT", "/v1/kv/k"+query, "v").want(t, http.StatusOK)
		if got := h.request.GetPut().GetExpiry(); got.String() != want.String() && (got != nil || want.Is != nil) {
			t.Errorf("%s: %v, want %v", query, got, want)
		}
	}
	h.do("PUT", "/v1/kv/k?ttl=5", "v").want(t, http.StatusOK).says(t,
		`{"applied":true,"version":"281474976710663","expires":"2027-01-15T08:00:05Z"}`)
	if got := h.do("GET", "/v1/kv/k?stale=2s", "").header.Get("X-Miruvor-Expires"); got != "2027-01-15T08:00:05Z" {
		t.Error(got)
	}
	if h.request.GetGet().GetStale().GetMaxAgeMs() != 2000 {
		t.Error(h.request)
	}
	for _, query := range []string{"?ttl=0", "?ttl=-1s", "?ttl=soon", "?ttl=1s&ttl=2s", "?ttl=1s&keep_ttl", "?ttl=99999999999999999999"} {
		h.do("PUT", "/v1/kv/k"+query, "v").want(t, http.StatusBadRequest)
	}
}

func TestIncrement(t *testing.T) {
	h := open(t, Config{})
	h.do("POST", "/v1/increment/n", "").want(t, http.StatusOK).says(t, `{"value":"1","version":"281474976710657"}`)
	h.do("POST", "/v1/increment/n?delta=-43", "").want(t, http.StatusOK).says(t, `{"value":"-42","version":"281474976710658"}`)
	h.do("POST", "/v1/increment/n", "", "If-Match: \"7\"").want(t, http.StatusPreconditionFailed)
	h.do("POST", "/v1/increment/n", "delta=5").want(t, http.StatusBadRequest)
	h.do("POST", "/v1/increment/n?delta=1.5", "").want(t, http.StatusBadRequest)
	h.do("PUT", "/v1/kv/word", "five").want(t, http.StatusOK)
	if got := h.do("POST", "/v1/increment/word", "").want(t, http.StatusConflict); got.reason() != "refused NOT_AN_INTEGER" {
		t.Error(got.body)
	}
}

// An unknown parameter may be a misspelled ttl.
func TestUnknownParametersAreRefused(t *testing.T) {
	h := open(t, Config{})
	for _, c := range []string{
		"PUT /v1/kv/k?tll=5", "GET /v1/kv/k?ttl=5", "DELETE /v1/kv/k?ttl=5", "POST /v1/increment/k?by=5",
		"GET /v1/scan?prefx=a", "POST /v1/batch?atomic=true", "PUT /v1/kv/k?%zz", "GET /v1/kv/k?timeout=11m", "GET /v1/kv/k?timeout=0",
	} {
		method, path, _ := strings.Cut(c, " ")
		if got := h.do(method, path, "").want(t, http.StatusBadRequest); got.reason() != "refused INVALID_ARGUMENT" {
			t.Errorf("%s: %s", c, got.body)
		}
	}
	if h.request != nil || h.scan != nil {
		t.Error("a refused request went on")
	}
}

// These routes behave as in the original Miruvor.
func TestTheOriginalRoutes(t *testing.T) {
	h := open(t, Config{})
	h.do("GET", "/", "").want(t, http.StatusOK)
	h.do("GET", "/read/k", "").want(t, http.StatusNotFound)
	h.do("PUT", "/update/k/v", "").want(t, http.StatusNotFound)
	h.do("POST", "/write/k/v%2F1", "").want(t, http.StatusOK)
	if got := h.do("GET", "/read/k", "").want(t, http.StatusOK); got.body != "v/1" {
		t.Error(got.body)
	}
	h.do("PUT", "/update/k/v2", "").want(t, http.StatusOK)
	if got := h.do("GET", "/read/k", "").want(t, http.StatusOK); got.body != "v2" {
		t.Error(got.body)
	}
	h.do("DELETE", "/delete/k", "").want(t, http.StatusOK)
	h.do("DELETE", "/delete/k", "").want(t, http.StatusNotFound)
	h.fail = kvpb.Errorf(kvpb.Reason_REASON_NO_QUORUM, "as the test says")
	if got := h.do("GET", "/read/k", "").want(t, http.StatusServiceUnavailable); got.reason() != "refused NO_QUORUM" {
		t.Error(got.body)
	}
}

// A client that resumes an upload sends only the remainder.
func TestAPartialUploadIsRefused(t *testing.T) {
	h := open(t, Config{})
	h.do("PUT", "/v1/kv/k", "the whole").want(t, http.StatusOK)
	h.do("PUT", "/v1/kv/k", "whole", "Content-Range: bytes 4-8/9").want(t, http.StatusBadRequest)
	if got := string(h.data.Get("k").Value); got != "the whole" {
		t.Errorf("%q is left", got)
	}
}
