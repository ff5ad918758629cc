package target_test

import (
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/miruvor/miruvor/tools/miruload/target"
)

// fakeHTTP fakes a router's HTTP API.
type fakeHTTP struct {
	mu     sync.Mutex
	rows   map[string]string
	refuse string // the kind and reason of the answer to every put, if set
	status int
}

func (d *fakeHTTP) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	d.mu.Lock()
	defer d.mu.Unlock()
	key, isKey := strings.CutPrefix(r.URL.Path, "/v1/kv/")
	switch {
	case r.URL.Path == "/v1/scan":
		d.scan(w, r)
	case !isKey:
		http.NotFound(w, r)
	case r.Method == http.MethodGet:
		value, found := d.rows[key]
		if !found {
			w.WriteHeader(http.StatusNotFound)
			fmt.Fprintln(w, `{"found": false}`)
			return
		}
		_, _ = io.WriteString(w, value)
	case d.refuse != "":
		kind, reason, _ := strings.Cut(d.refuse, " ")
		w.WriteHeader(d.status)
		fmt.Fprintf(w, `{"error": {"kind": %q, "reason": %q}}`, kind, reason)
	default:
		value, _ := io.ReadAll(r.Body)
		d.rows[key] = string(value)
		fmt.Fprintln(w, `{"applied": true}`)
	}
}

func (d *fakeHTTP) scan(w http.ResponseWriter, r *http.Request) {
	if !r.URL.Query().Has("with_types") { // as if every range held a collection
		w.WriteHeader(http.StatusBadRequest)
		fmt.Fprint(w, `{"error": {"kind": "refused", "reason": "INVALID_ARGUMENT", "wrong_type": true}}`)
		return
	}
	var limit int
	_, _ = fmt.Sscan(r.FormValue("limit"), &limit)
	to := json.NewEncoder(w)
	for _, key := range slices.Sorted(maps.Keys(d.rows)) {
		if key >= r.FormValue("start") && limit > 0 {
			_ = to.Encode(map[string]string{"key": key, "value": d.rows[key]})
			limit--
		}
	}
	_ = to.Encode(map[string]string{"next_page_token": "AQ"})
}

func TestTheHTTPTarget(t *testing.T) {
	d := &fakeHTTP{rows: map[string]string{}}
	server := httptest.NewServer(d)
	defer server.Close()
	addr := strings.TrimPrefix(server.URL, "http://")
	kv := open(t, "miruvor-http", target.Options{Endpoints: []string{addr}, Callers: 1})
	readsBack(t, kv)
	scans(t, kv)
	for answer, want := range map[string]target.Failure{
		"refused TOO_LARGE":       {Refused: true, Reason: "refused TOO_LARGE"},
		"unknown LEADERSHIP_LOST": {Reason: "unknown LEADERSHIP_LOST"},
	} {
		d.mu.Lock()
		d.refuse, d.status = answer, http.StatusServiceUnavailable
		d.mu.Unlock()
		explains(t, kv, want)
	}
}

// A server that always returns 404 must not pass for an empty store.
func TestAnUnrelatedHTTPServerIsRejected(t *testing.T) {
	server := httptest.NewServer(http.NotFoundHandler())
	defer server.Close()
	_, err := target.Open(t.Context(), "miruvor-http", target.Options{Endpoints: []string{strings.TrimPrefix(server.URL, "http://")}})
	if err == nil || !strings.Contains(err.Error(), "status 404") {
		t.Errorf("got %v", err)
	}
}
