package router_test

import (
	"bytes"
	"encoding/json"
	"fmt"
	"log/slog"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router"
	"github.com/miruvor/miruvor/router/routertest/livetest"
)

// journal is a log that a test reads.
type journal struct {
	mu  sync.Mutex
	buf bytes.Buffer
}

func (j *journal) Write(b []byte) (int, error) {
	j.mu.Lock()
	defer j.mu.Unlock()
	return j.buf.Write(b)
}

func (j *journal) clear() {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.buf.Reset()
}

// slow returns the lines of the slow log.
func (j *journal) slow(t *testing.T) (lines []map[string]any) {
	t.Helper()
	j.mu.Lock()
	defer j.mu.Unlock()
	for _, line := range strings.Split(strings.TrimSpace(j.buf.String()), "\n") {
		var fields map[string]any
		if err := json.Unmarshal([]byte(line), &fields); err != nil {
			t.Fatalf("%v in %q", err, line)
		}
		if fields["msg"] == "slow request" {
			lines = append(lines, fields)
		}
	}
	return lines
}

// The log line has the shard, the store and a breakdown of the latency. Fast requests are not
// logged.
func TestSlowRequestsAreLogged(t *testing.T) {
	var j journal
	h := livetest.Open(t, 4, router.Config{SlowRequest: 50 * time.Millisecond, Log: slog.New(slog.NewJSONHandler(&j, nil))})
	h.Play(func(_ ident.StoreID, r *kvpb.Request, apply func() *kvpb.Response) (*kvpb.Response, bool) {
		if string(r.GetPut().GetKey()) != "slow\n" {
			return nil, false
		}
		time.Sleep(100 * time.Millisecond) // the store is slow
		answer := apply()
		answer.TookUs = 70_000
		return answer, true
	})
	for slow := true; slow; { // until one was fast, as its client saw it
		j.clear()
		began := time.Now()
		h.Put(t, "fast", "v")
		slow = time.Since(began) >= 50*time.Millisecond
	}
	h.Put(t, "slow\n", "v")
	lines := j.slow(t)
	if len(lines) != 1 {
		t.Fatalf("%d lines: %v", len(lines), lines)
	}
	line := lines[0]
	if line["call"] != "put" || line["key"] != `"slow\n"` || line["outcome"] != "ok" || line["attempts"] != 1.0 ||
		line["store_took"] != float64(70*time.Millisecond) || line["shard"] == nil || line["store"] == nil {
		t.Errorf("%v", line)
	}
	took, sum := line["took"].(float64), line["router"].(float64)+line["wire"].(float64)+line["store_took"].(float64)
	if took < float64(100*time.Millisecond) || took != sum || line["wire"].(float64) < float64(30*time.Millisecond) {
		t.Errorf("the stages do not make the whole: %v", line)
	}
}

// A store that slows every request does not flood the log.
func TestTheSlowLogIsBounded(t *testing.T) {
	var j journal
	h := livetest.Open(t, 4, router.Config{SlowRequest: time.Nanosecond, Log: slog.New(slog.NewJSONHandler(&j, nil))})
	const all = 500
	began := time.Now()
	for i := range all {
		h.Put(t, fmt.Sprint("key", i), "v")
	}
	took := time.Since(began)
	if n := len(j.slow(t)); n < 20 || n > 21+int(5*took.Seconds()) {
		t.Errorf("%d lines in %v: 20 may come at once, and 5 every second", n, took)
	}
	status, body := livetest.StatusPage(t, h, "/metrics")
	if status != http.StatusOK || !strings.Contains(body, fmt.Sprintf("miruvor_router_slow_requests_total %d", all)) {
		t.Error("the metrics do not count what the log leaves out")
	}
	if !strings.Contains(body, `miruvor_router_stage_seconds_count{stage="store"} 500`) {
		t.Error("the stages are not counted")
	}
}
