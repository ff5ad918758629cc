package router_test

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/waittest"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router"
)

// A put that exceeds the limit is refused at once, unless it is the only one in flight.
func TestInFlightBytesAreBounded(t *testing.T) {
	h := open(t, 4, router.Config{MaxInflightBytes: 10_000})
	reached, release := make(chan struct{}, 1), make(chan struct{})
	h.Play(func(_ ident.StoreID, _ *kvpb.Request, apply func() *kvpb.Response) (*kvpb.Response, bool) {
		reached <- struct{}{}
		<-release
		return apply(), true
	})
	put := func(key string, size int) error {
		_, err := h.kv.Put(within(t, 10*time.Second), &kvpb.PutRequest{Key: []byte(key), Value: make([]byte, size)})
		return err
	}
	first := make(chan error, 1)
	go func() { first <- put("first", 100_000) }()
	<-reached
	began := time.Now()
	err := put("second", 1)
	if reasonOf(t, err) != kvpb.Reason_REASON_BUSY || !strings.Contains(err.Error(), "MiB") {
		t.Errorf("%v", err)
	}
	if took := time.Since(began); took > 5*time.Second {
		t.Errorf("the refusal took %v", took)
	}
	close(release)
	if err := <-first; err != nil {
		t.Error(err)
	}
	h.Play(nil)
	if err := put("second", 9000); err != nil {
		t.Error(err)
	}
	if _, body := page(t, h, "/metrics"); !strings.Contains(body, `miruvor_router_turned_away_total{cause="bytes"} 1`) {
		t.Error("the metrics do not know the refusal")
	}
}

// Requests for a store with a backlog are refused at once. Those for other stores are served.
func TestRequestsDoNotQueueForSlowStore(t *testing.T) {
	h := open(t, 4, router.Config{MaxQueueDelay: 20 * time.Millisecond})
	keys := keysOfStores(h, 2)
	h.get(t, keys[0]) // the connections are there
	release := make(chan struct{})
	h.Play(func(store ident.StoreID, _ *kvpb.Request, _ func() *kvpb.Response) (*kvpb.Response, bool) {
		if store == 1 {
			<-release
		}
		return nil, false
	})
	var waiting sync.WaitGroup
	defer waiting.Wait()
	defer close(release)
	ctx, leave := context.WithCancel(context.Background())
	defer leave()
	waittest.Until(t, "a request is turned away", func() bool {
		waiting.Go(func() { // one more each time, until the buffers of the connection are full
			_, _ = h.kv.Put(ctx, &kvpb.PutRequest{Key: []byte(keys[0]), Value: make([]byte, 1<<20)})
		})
		_, err := h.kv.Get(within(t, 20*time.Millisecond), &kvpb.GetRequest{Key: []byte(keys[0])})
		d := kvpb.DetailOf(err)
		return d.GetReason() == kvpb.Reason_REASON_BUSY && d.Store == 1 && d.RetryAfterMs > 0
	})
	waittest.UntilNil(t, "another store is asked", func() error { // this machine itself may be too slow at times
		_, err := h.kv.Put(within(t, 10*time.Second), &kvpb.PutRequest{Key: []byte(keys[1])})
		return err
	})
	if _, body := page(t, h, "/metrics"); !strings.Contains(body, `miruvor_router_turned_away_total{cause="queue_delay"}`) {
		t.Error("the metrics do not know the refusal")
	}
}

func TestLeaderlessShardDoesNotBlockOtherShards(t *testing.T) {
	h := open(t, 2, router.Config{MaxInflight: 100})
	keys := keysOfStores(h, 2)
	h.Lead(h.ShardOf(keys[0]), 0)
	var waiting sync.WaitGroup
	defer waiting.Wait()
	ctx, leave := context.WithCancel(context.Background())
	defer leave()
	for range 200 {
		waiting.Go(func() {
			_, _ = h.kv.Put(ctx, &kvpb.PutRequest{Key: []byte(keys[0])})
		})
	}
	waittest.Until(t, "requests wait", func() bool { return h.Asked(1) > 100 })
	err, began := error(nil), time.Now()
	for again := true; again; again = err != nil && time.Since(began) < 5*time.Second { // those beyond the bound are on their way out
		_, err = h.kv.Put(within(t, 10*time.Second), &kvpb.PutRequest{Key: []byte(keys[1])})
	}
	if err != nil {
		t.Errorf("a shard that has a leader: %v", err)
	}
}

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
	h := open(t, 4, router.Config{SlowRequest: 50 * time.Millisecond, Log: slog.New(slog.NewJSONHandler(&j, nil))})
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
		h.put(t, "fast", "v")
		slow = time.Since(began) >= 50*time.Millisecond
	}
	h.put(t, "slow\n", "v")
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
	h := open(t, 4, router.Config{SlowRequest: time.Nanosecond, Log: slog.New(slog.NewJSONHandler(&j, nil))})
	const all = 500
	began := time.Now()
	for i := range all {
		h.put(t, fmt.Sprint("key", i), "v")
	}
	took := time.Since(began)
	if n := len(j.slow(t)); n < 20 || n > 21+int(5*took.Seconds()) {
		t.Errorf("%d lines in %v: 20 may come at once, and 5 every second", n, took)
	}
	status, body := page(t, h, "/metrics")
	if status != http.StatusOK || !strings.Contains(body, fmt.Sprintf("miruvor_router_slow_requests_total %d", all)) {
		t.Error("the metrics do not count what the log leaves out")
	}
	if !strings.Contains(body, `miruvor_router_stage_seconds_count{stage="store"} 500`) {
		t.Error("the stages are not counted")
	}
}
