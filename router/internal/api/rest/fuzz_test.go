package rest

import (
	"bytes"
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"net/url"
	"reflect"
	"strings"
	"testing"
)

// FuzzRequests sends anything: nothing may panic, no answer may blame the
// server, and what says that it is JSON is.
func FuzzRequests(f *testing.F) {
	f.Add("PUT", "/v1/kv/a%2Fb?ttl=5s", "value", "If-Match", `"5"`)
	f.Add("GET", "/v1/scan?prefix=a&limit=5&page_token=AQ", "", "Accept", lines)
	f.Add("POST", "/v1/batch", `{"atomic":true,"operations":[{"op":"put","key":"a","value_base64":"/w=="}]}`, "", "")
	f.Add("POST", "/v1/batch", `{"operations":[{"op":"increment","key":"\ud800","delta":-1}]}`, "Origin", "x")
	f.Add("POST", "/v1/batch", `{"atomic":true,"operations":[{"op":"delete","key":"a"},{"op":"increment","key":"ab"}]}`, "", "")
	f.Add("POST", "/v1/increment/n?delta=-9223372036854775808", "", "If-None-Match", "*")
	f.Add("GET", "/v1/kv/a", "", "Range", "bytes=5-,-7")
	f.Add("DELETE", "/delete/a", "", "", "")
	f.Fuzz(func(t *testing.T, method, target, body, name, value string) {
		where, err := url.ParseRequestURI(target)
		if err != nil || where.Host != "" || !strings.HasPrefix(where.Path, "/") {
			return
		}
		h, err := newHandler(Config{KV: newStore(), MaxValueBytes: 1 << 10, MaxBatchBytes: 4 << 10})
		if err != nil {
			t.Fatal(err)
		}
		r := httptest.NewRequest(http.MethodPost, "/", strings.NewReader(body))
		r.Method, r.URL, r.RequestURI = method, where, target
		r.Header.Set(name, value)
		w := httptest.NewRecorder()
		h.ServeHTTP(w, r)
		if w.Code >= 500 || w.Code < 200 {
			t.Errorf("%s %s: %d %s", method, target, w.Code, w.Body)
		}
		if w.Header().Get("Content-Type") == "application/json" && !json.Valid(w.Body.Bytes()) {
			t.Errorf("%s %s: %q is no JSON", method, target, w.Body)
		}
	})
}

// FuzzChildren compares how arrays and objects are split with encoding/json.
func FuzzChildren(f *testing.F) {
	for _, s := range []string{`[]`, `{ }`, ` [ 1 , [2,{"a":3}], "]\\" ] `, `{"a:,\"" : {"b":[{}]},"":null}`} {
		f.Add([]byte(s))
	}
	f.Fuzz(func(t *testing.T, text []byte) {
		var want any
		if json.Unmarshal(text, &want) != nil {
			return
		}
		if got := rebuild(t, bytes.TrimSpace(text)); !reflect.DeepEqual(got, want) {
			t.Errorf("%s: %v, want %v", text, got, want)
		}
	})
}

func rebuild(t *testing.T, v jsonValue) (scalar any) {
	switch v[0] {
	case '[':
		array := []any{}
		for _, element := range v.children() {
			array = append(array, rebuild(t, element))
		}
		return array
	case '{':
		object := map[string]any{}
		for name, value := range v.children() {
			object[rebuild(t, name).(string)] = rebuild(t, value)
		}
		return object
	}
	if err := json.Unmarshal(v, &scalar); err != nil {
		t.Fatal(err)
	}
	return scalar
}
