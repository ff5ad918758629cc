package rest_test

import (
	"bufio"
	"context"
	"encoding/base64"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/testutil/nettest"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/router"
	"github.com/miruvor/miruvor/router/routertest/livetest"
	"github.com/miruvor/miruvor/shard/command"
)

// eventSource reads server-sent events as a browser does.
type eventSource struct {
	t      *testing.T
	lines  *bufio.Scanner
	lastID string
}

func watchOverHTTP(t *testing.T, h *livetest.Fixture, query, lastID string) *eventSource {
	t.Helper()
	return openEventSource(t, nettest.HTTPClient(), "http://"+h.Router.HTTPAddr()+"/v1/watch?"+query, lastID)
}

func openEventSource(t *testing.T, client *http.Client, url, lastID string) *eventSource {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	t.Cleanup(cancel)
	r, _ := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	r.Header.Set("Accept", "text/event-stream")
	r.Header.Set("Last-Event-ID", lastID)
	response, err := client.Do(r)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { response.Body.Close() })
	if response.StatusCode != http.StatusOK || response.Header.Get("Content-Type") != "text/event-stream" {
		t.Fatalf("a browser gives up at %s, %s", response.Status, response.Header.Get("Content-Type"))
	}
	return &eventSource{t, bufio.NewScanner(response.Body), lastID}
}

// next returns the fields of the next event, or nil at the end. Like Firefox, it drops a block without data.
func (s *eventSource) next() map[string]string {
	fields := map[string]string{}
	for s.lines.Scan() {
		name, value, _ := strings.Cut(s.lines.Text(), ":")
		switch {
		case name != "":
			fields[name] = strings.TrimPrefix(value, " ")
		case fields["data"] == "":
			clear(fields)
		default:
			if id, ok := fields["id"]; ok {
				s.lastID = id
			}
			return fields
		}
	}
	return nil
}

// want checks the next event that has a name, and a part of its data.
func (s *eventSource) want(event, part string) {
	s.t.Helper()
	fields := s.next()
	for fields != nil && fields["event"] == "" {
		fields = s.next()
	}
	if fields["event"] != event || !strings.Contains(fields["data"], part) {
		s.t.Fatalf("event %v, want %s with %s", fields, event, part)
	}
}

func TestAnEventSourceGetsTheStateAndResumes(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		h := livetest.Open(t, 1, router.Config{})
		h.Put(t, "k1", "a\n\nevent: delete")
		const query = "prefix=k&with_state"
		s := watchOverHTTP(t, h, query, "")
		s.want("reset", "")
		s.want("put", `"value":"a\n\nevent: delete"`)
		s.want("ready", "")
		h.Put(t, "k\xff", "\xfe")
		s.want("put", `"value_base64":"/g=="`)

		s = watchOverHTTP(t, h, query, s.lastID)
		for s.lines.Scan() && !strings.Contains(s.lines.Text(), "value_base64") {
			if s.lines.Text() == "event: reset" {
				t.Fatal("a resumed watch sends the state")
			}
		}
		h.ForgetHistory("k1", "b")
		for s.lines.Scan() && s.lines.Text() != "id:" { // the browser drops its token
		}
		s.want("failure", "HISTORY_GONE")
	})
}

func TestAnEventSourceIsNotRefusedForGoodByABusyOrStoppingRouter(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		h := livetest.Open(t, 1, router.Config{MaxWatches: 1})
		s := watchOverHTTP(t, h, "", "")
		s.want("ready", "")
		watchOverHTTP(t, h, "", "").want("failure", "BUSY")
		h.Stop()
		s.want("failure", "SHUTTING_DOWN")
	})
}

func TestAnHTTPWatchWithBadParametersGetsAStatus(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		h := livetest.Open(t, 1, router.Config{})
		for _, query := range []string{"resume_token=*", "resume_token=AAAA", "key=", "key=a&prefix=b", "prefx=a"} {
			if status, body := h.HTTP(t, http.MethodGet, "/v1/watch?"+query, ""); status != http.StatusBadRequest {
				t.Errorf("%s: %d %s", query, status, body)
			}
		}
	})
}

func TestAnEventSourceWithAnOldTokenInItsURLGetsTheState(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		h := livetest.Open(t, 1, router.Config{})
		s := watchOverHTTP(t, h, "key=k", "")
		s.want("ready", "")
		h.ForgetHistory("k", "1")
		s.want("failure", "HISTORY_GONE")

		s = watchOverHTTP(t, h, "key=k&with_state&resume_token="+s.lastID, "")
		s.want("reset", "")
		s.want("put", `"value":"1"`)
		s.want("ready", "")
	})
}

func TestAnEventSourceGetsEachTokenWithDataAndLearnsWhenItHasCaughtUp(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		h := livetest.Open(t, 1, router.Config{})
		s := watchOverHTTP(t, h, "", "")
		s.want("ready", "{}")
		first := s.lastID
		h.Put(t, "k", "1")
		s.want("put", "")
		if token := s.next(); token["event"] != "" || s.lastID == first {
			t.Errorf("after a change comes %v", token)
		}

		s = watchOverHTTP(t, h, "", first)
		s.want("ready", `{"catching_up":true}`)
		s.want("put", "")
		for token := s.next(); token["data"] != "{}"; token = s.next() {
			if token["data"] != `{"catching_up":true}` {
				t.Fatalf("before the watch has caught up comes %v", token)
			}
		}
	})
}

func TestTheLongestTokenAndBoundsFitTheHeadOfARequest(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		h := livetest.Open(t, 1, router.Config{})
		const shards, bytesPerShard = 4096, 16
		token := base64.RawURLEncoding.EncodeToString(make([]byte, 17+shards*bytesPerShard))
		query := "start=" + strings.Repeat("%FE", command.MaxKey) + "&end=" + strings.Repeat("%FF", command.MaxKey) + "&resume_token=" + token
		if status, body := h.HTTP(t, http.MethodGet, "/v1/watch?"+query, ""); !strings.Contains(body, "the resume token is malformed") {
			t.Errorf("the token was not read: %d %s", status, body)
		}
	})
}

func TestAnEventSourceLearnsWhereACommitEnds(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		h := livetest.Open(t, 1, router.Config{})
		s := watchOverHTTP(t, h, "whole_commits", "")
		s.want("ready", "")
		h.Put(t, "k", "v")
		s.want("put", `"ends_commit":true`)
	})
}
