package router_test

import (
	"context"
	"errors"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/budget"
	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router"
	"github.com/miruvor/miruvor/router/internal/request/watch"
	"github.com/miruvor/miruvor/router/internal/tenant/guard"
)

func TestTheFirstTokenPrecedesAllChanges(t *testing.T) {
	h := open(t, 1, router.Config{})
	earlier := h.watch(t, &kvpb.WatchRequest{})
	earlier.want(h.putMany(t, "first", 1, "v")...) // the shared cursor has its position
	asked, written := make(chan struct{}), make(chan struct{})
	noteAsked := sync.OnceFunc(func() { close(asked) }) // the router may ask again
	h.Play(func(_ ident.StoreID, r *kvpb.Request, apply func() *kvpb.Response) (*kvpb.Response, bool) {
		if page := r.GetFeedPage(); page == nil || page.After != nil {
			return nil, false
		}
		now := apply()
		noteAsked()
		<-written
		return now, true
	})
	w := h.beginWatch(t.Context(), t, &kvpb.WatchRequest{})
	<-asked
	changes := h.putMany(t, "k", 2, strings.Repeat("v", 100_000)) // a message each
	earlier.want(changes...)
	close(written)
	if m, err := w.receive(); len(m.GetResumeToken()) == 0 {
		t.Fatalf("the first message has %d changes and no token: %v", len(m.GetChanges()), err)
	}
	w.want(changes...)
}

var errEnough = errors.New("the test has seen enough")

// watchWithoutMemory runs a watch whose budget is full, as if other clients did not read, until
// take returns false.
func (h *fixture) watchWithoutMemory(ctx context.Context, r *kvpb.WatchRequest, take func(*kvpb.WatchResponse) bool) error {
	full := &budget.Budget{Max: 32 << 20}
	full.ForceAcquire(32 << 20)
	return h.router.Watches().Watch(guard.Trusted(ctx), r, watch.Sink{Budget: full, Send: func(m *kvpb.WatchResponse, _ int) error {
		if !take(m) {
			return errEnough
		}
		return nil
	}})
}

func TestSmallChangesFlowWhileOtherClientsDoNotRead(t *testing.T) {
	const keys = 500
	h := open(t, 1, router.Config{})
	token := h.watch(t, &kvpb.WatchRequest{}).token
	h.putMany(t, "k", keys, strings.Repeat("v", 100))
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
	defer cancel()
	got := 0
	err := h.watchWithoutMemory(ctx, &kvpb.WatchRequest{ResumeToken: token}, func(m *kvpb.WatchResponse) bool {
		got += len(m.Changes)
		return got < keys
	})
	if !errors.Is(err, errEnough) {
		t.Errorf("after %d changes: %v", got, err)
	}
}

func TestWatchesOfALargeKeyDoNotHoldItsStateWhileTheyWaitForMemory(t *testing.T) {
	if testing.Short() {
		t.Skip("under the race detector the values can occupy the store's stream for so long that the watches end")
	}
	const watches, size = 32, 1 << 20
	h := open(t, 1, router.Config{})
	large := strings.Repeat("v", size)
	h.put(t, "k", large)
	request := &kvpb.WatchRequest{Key: []byte("k"), WithState: true}
	h.watch(t, request).want("k=" + large)

	heap := func() int64 {
		runtime.GC()
		var m runtime.MemStats
		runtime.ReadMemStats(&m)
		return int64(m.HeapAlloc)
	}
	before := heap()
	var reads atomic.Int64
	h.Play(func(_ ident.StoreID, r *kvpb.Request, apply func() *kvpb.Response) (*kvpb.Response, bool) {
		if r.GetGet() == nil {
			return nil, false
		}
		response := apply()
		if len(response.GetGet().GetValue()) == size {
			reads.Add(1)
		}
		return response, true
	})
	for range watches {
		go func() {
			_ = h.watchWithoutMemory(t.Context(), request, func(*kvpb.WatchResponse) bool { return false })
		}()
	}
	waittest.Until(t, "all have read the value", func() bool { return reads.Load() >= watches })
	h.put(t, "other", "follows the values on their stream")
	waittest.Until(t, "they have dropped it", func() bool { return heap()-before < watches*size/4 })
	if n := h.metric(t, "miruvor_router_watches"); n != watches+1 {
		t.Errorf("%v watches are left", n)
	}
}

func TestTheFirstMessageOfAResumedWatchHasAToken(t *testing.T) {
	h := open(t, 1, router.Config{})
	earlier := h.watch(t, &kvpb.WatchRequest{})
	token := earlier.token
	changes := h.putMany(t, "k", 2, strings.Repeat("v", 100_000)) // a message each
	earlier.want(changes...)
	w := h.beginWatch(t.Context(), t, &kvpb.WatchRequest{ResumeToken: token})
	if m, err := w.receive(); len(m.GetResumeToken()) == 0 {
		t.Fatalf("the first message has %d changes and no token: %v", len(m.GetChanges()), err)
	}
	w.want(changes...)
}

func TestAWatchCountsAgainstTheQuota(t *testing.T) {
	two := openTwo(t, router.Config{})
	request := &kvpb.WatchRequest{Prefix: []byte("bob")}
	w := two.a.beginWatch(two.as("bob"), t, request)
	w.awaitToken()
	large := strings.Repeat("v", 500_000) // the quota of bob for more than a minute
	if _, err := two.b.kv.Put(two.as("admin"), &kvpb.PutRequest{Key: []byte("bob"), Value: []byte(large)}); err != nil {
		t.Fatal(err)
	}
	w.want("bob=" + large)
	waittest.Until(t, "a further watch is refused", func() bool {
		further := two.a.beginWatch(two.as("bob"), t, request)
		defer further.cancel()
		_, err := further.receive()
		return strings.Contains(kvpb.DetailOf(err).GetMessage(), "over its quota")
	})
}
