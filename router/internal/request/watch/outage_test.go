package watch_test

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router"
	"github.com/miruvor/miruvor/router/client"
	"github.com/miruvor/miruvor/router/routertest"
	"github.com/miruvor/miruvor/router/routertest/livetest"
)

// clientWatch records the events and the log of a watch of the Go client.
type clientWatch struct {
	t *testing.T

	mu     sync.Mutex
	events []client.Event
	log    strings.Builder
}

func startClientWatch(t *testing.T, h *livetest.Fixture, request client.Watch) *clientWatch {
	t.Helper()
	w := &clientWatch{t: t}
	kv := h.Client(t, client.Options{Log: slog.New(slog.NewTextHandler(w, nil))})
	var running sync.WaitGroup
	running.Go(func() {
		for e, err := range kv.Watch(t.Context(), request) {
			if err != nil && !errors.Is(err, context.Canceled) {
				t.Error(err)
			}
			w.mu.Lock()
			w.events = append(w.events, e)
			w.mu.Unlock()
		}
	})
	t.Cleanup(running.Wait)
	return w
}

func (w *clientWatch) Write(line []byte) (int, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.log.Write(line)
}

func (w *clientWatch) logged(message string) int {
	w.mu.Lock()
	defer w.mu.Unlock()
	return strings.Count(w.log.String(), message)
}

// take returns the events up to the first of a kind, which it waits for.
func (w *clientWatch) take(kind client.EventKind) (taken []client.Event) {
	w.t.Helper()
	waittest.Until(w.t, "the watch yields "+kind.String(), func() bool {
		w.mu.Lock()
		defer w.mu.Unlock()
		n := slices.IndexFunc(w.events, func(e client.Event) bool { return e.Kind == kind }) + 1
		taken, w.events = w.events[:n], w.events[n:]
		return n > 0
	})
	return taken
}

// want checks the kinds of the next events but for progress, and returns the last.
func (w *clientWatch) want(kinds ...client.EventKind) client.Event {
	w.t.Helper()
	taken := w.take(kinds[len(kinds)-1])
	var got []client.EventKind
	for _, e := range taken {
		if e.Kind != client.EventProgress {
			got = append(got, e.Kind)
		}
	}
	if !slices.Equal(got, kinds) {
		w.t.Fatalf("events %v, want %v", got, kinds)
	}
	return taken[len(taken)-1]
}

// wantSilence checks that there is no further event yet, not even progress.
func (w *clientWatch) wantSilence() {
	w.t.Helper()
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, e := range w.events {
		w.t.Errorf("an event of the kind %v", e.Kind)
	}
}

// refusePages makes the shard of a key unavailable for watches, until Play(nil). A router gives up at once
// at DEADLINE, and tries for seconds at NOT_LEADER.
func refusePages(h *livetest.Fixture, key string, reason kvpb.Reason) {
	shard := h.ShardOf(key)
	h.Play(func(_ ident.StoreID, r *kvpb.Request, _ func() *kvpb.Response) (*kvpb.Response, bool) {
		refused := r.GetFeedPage() != nil && ident.ShardID(r.Target.Shard) == shard
		return routertest.Refuse(kvpb.Detail(reason, "shard %d is unavailable", shard)), refused
	})
}

func awaitEndedWatches(t *testing.T, h *livetest.Fixture, more float64) {
	t.Helper()
	const ended = `miruvor_router_watches_ended_total{outcome="deadline"}`
	waittest.Until(t, "a watch has failed", func() bool {
		_, metrics := livetest.StatusPage(t, h, "/metrics")
		return strings.Contains(metrics, ended)
	})
	before := h.Metric(t, ended)
	waittest.Until(t, "watches have failed", func() bool { return h.Metric(t, ended) >= before+more })
}

func TestTheClientReportsAnOutageOnceAndThenCatchesUp(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		h := livetest.Open(t, 4, router.Config{})
		w := startClientWatch(t, h, client.Watch{ReportOutages: true})
		w.want(client.EventReady)
		for outage := 1; outage <= 2; outage++ {
			refusePages(h, "k", kvpb.Reason_REASON_DEADLINE)
			if e := w.want(client.EventInterrupted); !errors.Is(e.Cause, client.ErrTemporary) {
				t.Errorf("the cause is %v", e.Cause)
			}
			h.Put(t, "k", "missed")
			awaitEndedWatches(t, h, 3)
			w.wantSilence()

			h.Play(nil)
			w.want(client.EventPut, client.EventCaughtUp)
			if began, ended := w.logged("interrupted"), w.logged("caught up"); began != outage || ended != outage {
				t.Errorf("%d outages were logged %d times, and their ends %d times", outage, began, ended)
			}
		}
	})
}

func TestAWatchThatDidNotAskGetsNoEventsOfAnOutage(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		h := livetest.Open(t, 1, router.Config{})
		w := startClientWatch(t, h, client.Watch{})
		w.want(client.EventReady)
		refusePages(h, "k", kvpb.Reason_REASON_DEADLINE)
		awaitEndedWatches(t, h, 2)
		h.Play(nil)
		waittest.Until(t, "the watch has caught up", func() bool { return w.logged("caught up") > 0 })
		h.Put(t, "k", "1")
		w.want(client.EventPut)
	})
}

func TestAWatchHasCaughtUpOnlyAfterTheChangesThatItMissed(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		h := livetest.Open(t, 4, router.Config{})
		token := h.Watch(t, &kvpb.WatchRequest{}).Token
		missed := h.PutMany(t, "k", 3000, strings.Repeat("v", 30))
		w := startClientWatch(t, h, client.Watch{ResumeToken: token, ReportOutages: true})
		w.want(client.EventReady)
		w.want(append(slices.Repeat([]client.EventKind{client.EventPut}, len(missed)), client.EventCaughtUp)...)
	})
}

func TestAnOutageThatLosesTheHistoryEndsAfterTheState(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		h := livetest.Open(t, 1, router.Config{})
		w := startClientWatch(t, h, client.Watch{WithState: true, ReportOutages: true})
		w.want(client.EventReset, client.EventReady)
		h.ForgetHistory("k", "1")
		w.want(client.EventInterrupted, client.EventReset, client.EventPut, client.EventReady, client.EventCaughtUp)
	})
}

func TestAResumedWatchGetsTheChangesOfTheAvailableShards(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		h := livetest.Open(t, 4, router.Config{})
		token := h.Watch(t, &kvpb.WatchRequest{}).Token
		other := "a"
		for h.ShardOf(other) == h.ShardOf("k") {
			other += "a"
		}
		refusePages(h, "k", kvpb.Reason_REASON_NOT_LEADER)
		h.Put(t, other, "1")
		w := h.BeginWatch(t.Context(), t, &kvpb.WatchRequest{ResumeToken: token})
		for len(w.Changes) == 0 {
			if m, err := w.Receive(); !m.GetCatchingUp() {
				t.Fatalf("a message %v while a shard is unavailable: %v", m, err)
			}
		}
	})
}

func TestWatchesThatResumeDuringAnOutageDoNotPutOffItsReport(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		h := livetest.Open(t, 1, router.Config{})
		var resuming []*kvpb.WatchRequest
		for _, prefix := range []string{"a", "b"} {
			w := h.Watch(t, &kvpb.WatchRequest{Prefix: []byte(prefix)})
			w.AwaitToken()
			resuming = append(resuming, &kvpb.WatchRequest{Prefix: []byte(prefix), ResumeToken: w.Token})
			w.Cancel()
		}
		w := h.Watch(t, &kvpb.WatchRequest{Prefix: []byte("k")})
		time.Sleep(10 * time.Second)         // in virtual time, until the filter is narrow again
		w.Want(h.PutMany(t, "k", 1, "v")...) // so that the router's next request begins now
		refusePages(h, "k", kvpb.Reason_REASON_NOT_LEADER)
		began := time.Now()
		for _, r := range resuming {
			time.Sleep(1500 * time.Millisecond) // in virtual time
			h.BeginWatch(t.Context(), t, r)
		}
		w.WantEnd(kvpb.Reason_REASON_NO_QUORUM, "is unavailable")
		if took := time.Since(began); took < 4*time.Second || took > 6*time.Second {
			t.Errorf("the watch has ended after %v, want 5 s", took)
		}
	})
}
