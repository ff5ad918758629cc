package router_test

import (
	"bufio"
	"context"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/miruvor/miruvor/router"
)

// eventSource reads server-sent events as a browser does.
type eventSource struct {
	t      *testing.T
	lines  *bufio.Scanner
	lastID string
}

func (h *fixture) eventSource(t *testing.T, query, lastID string) *eventSource {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	t.Cleanup(cancel)
	r, _ := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+h.router.HTTPAddr()+"/v1/watch?"+query, nil)
	r.Header.Set("Accept", "text/event-stream")
	r.Header.Set("Last-Event-ID", lastID)
	response, err := new(http.Client).Do(r)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { response.Body.Close() })
	if response.StatusCode != http.StatusOK || response.Header.Get("Content-Type") != "text/event-stream" {
		t.Fatalf("a browser gives up at %s, %s", response.Status, response.Header.Get("Content-Type"))
	}
	return &eventSource{t, bufio.NewScanner(response.Body), lastID}
}

// want checks the name of the next event and a part of its data.
func (s *eventSource) want(event, part string) {
	s.t.Helper()
	fields := map[string]string{}
	for s.lines.Scan() && (s.lines.Text() != "" || fields["data"] == "") {
		name, value, _ := strings.Cut(s.lines.Text(), ":")
		if fields[name] = strings.TrimPrefix(value, " "); name == "id" {
			s.lastID = fields[name]
		}
	}
	if fields["event"] != event || !strings.Contains(fields["data"], part) {
		s.t.Fatalf("event %v, want %s with %s", fields, event, part)
	}
}

func TestAnEventSourceGetsTheStateAndResumes(t *testing.T) {
	h := open(t, 1, router.Config{})
	h.put(t, "k1", "a\n\nevent: delete")
	const query = "prefix=k&with_state"
	s := h.eventSource(t, query, "")
	s.want("reset", "")
	s.want("put", `"value":"a\n\nevent: delete"`)
	s.want("ready", "")
	h.put(t, "k\xff", "\xfe")
	s.want("put", `"value_base64":"/g=="`)

	s = h.eventSource(t, query, s.lastID)
	for s.lines.Scan() && !strings.Contains(s.lines.Text(), "value_base64") {
		if s.lines.Text() == "event: reset" {
			t.Fatal("a resumed watch sends the state")
		}
	}
	h.ForgetHistory("k1", "b")
	for s.lines.Scan() && s.lines.Text() != "id:" { // the browser drops its token
	}
	s.want("failure", "HISTORY_GONE")
}

func TestAnEventSourceIsNotRefusedForGoodByABusyOrStoppingRouter(t *testing.T) {
	h := open(t, 1, router.Config{MaxWatches: 1})
	s := h.eventSource(t, "", "")
	s.want("ready", "")
	h.eventSource(t, "", "").want("failure", "BUSY")
	h.stop()
	s.want("failure", "SHUTTING_DOWN")
}

func TestAnHTTPWatchWithBadParametersGetsAStatus(t *testing.T) {
	h := open(t, 1, router.Config{})
	for _, query := range []string{"resume_token=*", "resume_token=AAAA", "key=", "key=a&prefix=b", "prefx=a"} {
		if status, body := h.web(t, http.MethodGet, "/v1/watch?"+query, ""); status != http.StatusBadRequest {
			t.Errorf("%s: %d %s", query, status, body)
		}
	}
}

func TestAnEventSourceWithAnOldTokenInItsURLGetsTheState(t *testing.T) {
	h := open(t, 1, router.Config{})
	s := h.eventSource(t, "key=k", "")
	s.want("ready", "")
	h.ForgetHistory("k", "1")
	s.want("failure", "HISTORY_GONE")

	s = h.eventSource(t, "key=k&with_state&resume_token="+s.lastID, "")
	s.want("reset", "")
	s.want("put", `"value":"1"`)
	s.want("ready", "")
}
