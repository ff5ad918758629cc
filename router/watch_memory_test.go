package router_test

import (
	"context"
	"errors"
	"runtime"
	"strings"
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
	"github.com/miruvor/miruvor/router/routertest/livetest"
)

var errEnough = errors.New("the test has seen enough")

// watchWithoutMemory runs a watch whose budget is full, as if other clients did not read, until
// take returns false.
func watchWithoutMemory(ctx context.Context, h *livetest.Fixture, r *kvpb.WatchRequest, take func(*kvpb.WatchResponse) bool) error {
	full := &budget.Budget{Max: 32 << 20}
	full.ForceAcquire(32 << 20)
	return h.Router.Watches().Watch(guard.Trusted(ctx), r, watch.Sink{Budget: full, Send: func(m *kvpb.WatchResponse, _ int) error {
		if !take(m) {
			return errEnough
		}
		return nil
	}})
}

func TestSmallChangesFlowWhileOtherClientsDoNotRead(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		const keys = 500
		h := livetest.Open(t, 1, router.Config{})
		token := h.Watch(t, &kvpb.WatchRequest{}).Token
		h.PutMany(t, "k", keys, strings.Repeat("v", 100))
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
		defer cancel()
		got := 0
		err := watchWithoutMemory(ctx, h, &kvpb.WatchRequest{ResumeToken: token}, func(m *kvpb.WatchResponse) bool {
			got += len(m.Changes)
			return got < keys
		})
		if !errors.Is(err, errEnough) {
			t.Errorf("after %d changes: %v", got, err)
		}
	})
}

func TestWatchesOfALargeKeyDoNotHoldItsStateWhileTheyWaitForMemory(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		const watches, size = 32, 1 << 20
		h := livetest.Open(t, 1, router.Config{})
		large := strings.Repeat("v", size)
		h.Put(t, "k", large)
		request := &kvpb.WatchRequest{Key: []byte("k"), WithState: true}
		h.Watch(t, request).Want("k=" + large)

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
				_ = watchWithoutMemory(t.Context(), h, request, func(*kvpb.WatchResponse) bool { return false })
			}()
		}
		waittest.Until(t, "all have read the value", func() bool { return reads.Load() >= watches })
		h.Put(t, "other", "follows the values on their stream")
		waittest.Until(t, "they have dropped it", func() bool { return heap()-before < watches*size/4 })
		if n := h.Metric(t, "miruvor_router_watches"); n != watches+1 {
			t.Errorf("%v watches are left", n)
		}
	})
}
