package router_test

import (
	"bytes"
	"encoding/json"
	"fmt"
	"log/slog"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/testutil/redistest"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/loadpb"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/router"
	"github.com/miruvor/miruvor/router/routertest"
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
	waittest.InVirtualTime(t, func(t *testing.T) {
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
		h.Put(t, "fast", "v")
		h.Put(t, "slow\n", "v")
		synctest.Wait()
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
	})
}

// A store that slows every request does not flood the log.
func TestTheSlowLogIsBounded(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		var j journal
		h := livetest.Open(t, 4, router.Config{SlowRequest: time.Nanosecond, Log: slog.New(slog.NewJSONHandler(&j, nil))})
		h.Play(func(ident.StoreID, *kvpb.Request, func() *kvpb.Response) (*kvpb.Response, bool) {
			time.Sleep(time.Millisecond) // the store is slow
			return nil, false
		})
		const all = 500
		began := time.Now()
		for i := range all {
			h.Put(t, fmt.Sprint("key", i), "v")
		}
		synctest.Wait()
		took := time.Since(began)
		if n := len(j.slow(t)); n < 20 || n > 21+int(5*took.Seconds()) {
			t.Errorf("%d lines in %v: 20 may come at once, and 5 every second", n, took)
		}
		if newest := slowRequests(t, h); len(newest) != 128 || string(newest[0].Key.GetPrefix()) != fmt.Sprint("key", all-1) {
			t.Errorf("miructl top lacks what the log leaves out: it has %d requests", len(newest))
		}
		status, body := livetest.StatusPage(t, h, "/metrics")
		if status != http.StatusOK || !strings.Contains(body, fmt.Sprintf("miruvor_router_slow_requests_total %d", all)) {
			t.Error("the metrics do not count what the log leaves out")
		}
		if !strings.Contains(body, `miruvor_router_stage_seconds_count{stage="store"} 500`) {
			t.Error("the stages are not counted")
		}
	})
}

func slowRequests(t *testing.T, h *livetest.Fixture) []*loadpb.SlowRequest {
	t.Helper()
	r, err := loadpb.NewLoadClient(h.Conn).GetLoad(t.Context(), &loadpb.GetLoadRequest{Limit: 256})
	if err != nil {
		t.Fatal(err)
	}
	return r.SlowRequests
}

func TestTopListsWholeCommands(t *testing.T) {
	h := livetest.Open(t, 4, router.Config{SlowRequest: 50 * time.Millisecond, DefaultTimeout: time.Minute})
	h.Play(func(_ ident.StoreID, _ *kvpb.Request, apply func() *kvpb.Response) (*kvpb.Response, bool) {
		time.Sleep(60 * time.Millisecond) // the store is slow
		answer := apply()
		answer.TookUs = 55_000
		return answer, true
	})
	c := redistest.Dial(t, h.Router.RedisAddr())
	c.Do("set", "a", "1")
	c.Do("eval", "return redis.call('incr', KEYS[1])", "1", "b")
	c.Do("eval", "local began = os.clock() repeat until os.clock() > began + 0.06 return {err = 'SECRET value'}", "0")
	c.Do("keys", "*")
	waittest.Until(t, "all are listed", func() bool { return len(slowRequests(t, h)) >= 4 })
	var got []string
	for _, s := range slices.Backward(slowRequests(t, h)) {
		got = append(got, fmt.Sprintf("%s(%s) %s %d", s.Call, s.Key.GetPrefix(), s.Outcome, s.StoreUs))
		if s.TookUs < 60_000 || s.TookUs != s.RouterUs+s.WireUs+s.StoreUs {
			t.Errorf("the stages do not make the whole: %v", s)
		}
	}
	if want := []string{"set(a) ok 55000", "eval(b) ok 0", "eval() error 0", "keys() ok 55000"}; !slices.Equal(got, want) {
		t.Errorf("the slow requests are %q, want %q", got, want)
	}
}

// The quota is used up, so each write waits for a new count, and none reaches a store.
func TestTopListsAWriteThatWaitsForItsQuota(t *testing.T) {
	cluster := routertest.New(t, 3, 1)
	h := &livetest.Fixture{Cluster: cluster}
	h.Serve(t, router.Config{SlowRequest: time.Nanosecond, RedisNamespace: "shop", Placement: livetest.FixedPolicy{
		Placement: routertest.Placement{Cluster: cluster},
		Policy: &pdpb.AccessPolicy{
			Keyspaces: pdpb.KeyspaceState_KEYSPACE_STATE_RESERVED, Namespaces: []*pdpb.Namespace{{Name: "shop", Id: 1, Quota: &pdpb.Quota{StorageBytes: 1000}}},
		},
	}})
	waittest.UntilNil(t, "the router is ready", h.Router.Ready)
	h.Put(t, "{__ns:shop__}0:large", strings.Repeat("x", 2000))
	c := redistest.Dial(t, h.Router.RedisAddr())
	waittest.Until(t, "a refused write is listed", func() bool {
		c.Do("set", "k", "v")
		s := slowRequests(t, h)[0]
		return s.Call == "set" && s.Outcome == "oom" && s.Attempts == 0 && string(s.Key.GetPrefix()) == "{__ns:shop__}0:k"
	})
}
