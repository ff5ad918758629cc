package rest

import (
	"net/http"
	"net/url"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/miruvor/miruvor/proto/kvpb"
)

func TestScan(t *testing.T) {
	h := open(t, Config{})
	h.do("GET", "/v1/scan", "").want(t, http.StatusOK).says(t, `{"records":[]}`)
	for _, key := range []string{"fruit/apple", "fruit/<&>", "veg/leek"} {
		h.do("PUT", "/v1/kv/"+url.PathEscape(key), "of "+key)
	}
	h.do("PUT", "/v1/kv/fruit%2F%FF", "\xff")
	h.do("GET", "/v1/scan?prefix=fruit/", "").want(t, http.StatusOK).says(t, `{"records":[
		{"key":"fruit/<&>","value":"of fruit/<&>","version":"281474976710658"},
		{"key":"fruit/apple","value":"of fruit/apple","version":"281474976710657"},
		{"key_base64":"ZnJ1aXQv/w==","value_base64":"/w==","version":"281474976710660"}
	]}`)
	h.do("GET", "/v1/scan?prefix=veg&keys_only", "").want(t, http.StatusOK).says(t, `{"records":[{"key":"veg/leek","version":"281474976710659"}]}`)
	h.do("GET", "/v1/scan?start=a&end=%FF&limit=7&reverse=true&keys_only=false&stale=1s", "").want(t, http.StatusOK)
	want := &kvpb.ScanRequest{
		Start: []byte("a"), End: []byte("\xff"), Limit: 7, Reverse: true, WithTypes: true,
		Prefix: []byte{}, PageToken: []byte{}, Stale: &kvpb.Stale{MaxAgeMs: 1000},
	}
	if !proto.Equal(h.scan, want) {
		t.Errorf("asked for %v", h.scan)
	}
	for _, query := range []string{"limit=-1", "limit=x", "reverse=perhaps", "page_token=%2F%2F", "prefix=a&prefix=b"} {
		h.do("GET", "/v1/scan?"+query, "").want(t, http.StatusBadRequest)
	}
}

// Each page's token starts the next page.
func TestScanPages(t *testing.T) {
	h := open(t, Config{})
	h.do("PUT", "/v1/kv/k", "v")
	h.token = []byte("\xff\xfe token")
	got := h.do("GET", "/v1/scan", "").want(t, http.StatusOK)
	got.says(t, `{"records":[{"key":"k","value":"v","version":"281474976710657"}],"next_page_token":"__4gdG9rZW4"}`)
	h.do("GET", "/v1/scan?page_token=__4gdG9rZW4", "").want(t, http.StatusOK)
	if string(h.scan.PageToken) != string(h.token) {
		t.Errorf("%q came back", h.scan.PageToken)
	}
}

func TestScanAsLines(t *testing.T) {
	h := open(t, Config{})
	h.do("PUT", "/v1/kv/a", "1")
	h.do("PUT", "/v1/kv/b", "2\n")
	got := h.do("GET", "/v1/scan", "", "Accept: application/x-ndjson").want(t, http.StatusOK)
	const records = `{"key":"a","value":"1","version":"281474976710657"}` + "\n" + `{"key":"b","value":"2\n","version":"281474976710658"}` + "\n"
	if got.body != records {
		t.Errorf("%s", got.body)
	}
	h.failing = kvpb.Errorf(kvpb.Reason_REASON_NO_QUORUM, "as the test says")
	got = h.do("GET", "/v1/scan", "", "Accept: application/x-ndjson").want(t, http.StatusOK)
	if got.body != records+`{"error":{"kind":"refused","reason":"NO_QUORUM","message":"as the test says"}}`+"\n" {
		t.Errorf("%s", got.body)
	}
}

// An error before the first record sets the status. A later error follows the records.
func TestScanErrors(t *testing.T) {
	h := open(t, Config{})
	h.do("PUT", "/v1/kv/k", "v")
	h.failing = kvpb.Errorf(kvpb.Reason_REASON_NO_QUORUM, "as the test says")
	h.do("GET", "/v1/scan", "").want(t, http.StatusOK).says(t, `{
		"records":[{"key":"k","value":"v","version":"281474976710657"}],
		"error":{"kind":"refused","reason":"NO_QUORUM","message":"as the test says"}
	}`)
	h.fail = kvpb.Errorf(kvpb.Reason_REASON_BUSY, "as the test says")
	h.do("GET", "/v1/scan", "").want(t, http.StatusTooManyRequests)
}
