package dispatch_test

import (
	"context"
	"strings"
	"testing"

	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/kvpb"
)

func (h *fixture) wait(ctx context.Context, key string) <-chan *kvpb.Response {
	responses := make(chan *kvpb.Response, 1) // a second response would block
	h.kv.dispatcher.StartWait(ctx, []byte(key), 0, func(r *kvpb.Response) { responses <- r })
	return responses
}

func (h *fixture) awaitWaits(t *testing.T, n int) {
	t.Helper()
	waittest.Until(t, "the stores hold the Waits", func() bool { return h.Waits() == n })
}

func TestAWaitFollowsItsKeyToANewLeaderAndThroughASplit(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		h := open(t, 1)
		responses := h.wait(t.Context(), "k")
		h.awaitWaits(t, 1)
		if n := h.kv.dispatcher.Inflight(); n != 0 {
			t.Errorf("it takes %d admission slots", n)
		}
		h.Lead(1, 2)
		waittest.Until(t, "the new leader is asked", func() bool { return h.Asked(2) > 0 })
		first, second := h.Split(1)
		h.Lead(first, 3)
		h.Lead(second, 3)
		h.put(t, "k", "v")
		if got := <-responses; !got.GetWait().GetChanged() || got.GetWait().Version == 0 {
			t.Errorf("got %v", got)
		}
	})
}

func TestACanceledWaitEndsAtOnceAndIsFreedAtItsStore(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		h := open(t, 1)
		ctx, cancel := context.WithCancel(t.Context())
		responses := h.wait(ctx, "k")
		h.awaitWaits(t, 1)
		cancel()
		if got := <-responses; got.GetWait() == nil || got.GetWait().Changed {
			t.Errorf("got %v", got)
		}
		h.awaitWaits(t, 0)
	})
}

func TestWaitsAreBounded(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		h := open(t, 1)
		h.Stores[0].Kill() // they stay in the router, in their backoffs
		ctx, cancel := context.WithCancel(t.Context())
		key := strings.Repeat("k", 3<<10)
		for range 4096 {
			if responses := h.wait(ctx, key); len(responses) > 0 {
				t.Fatalf("got %v", <-responses)
			}
		}
		if d := (<-h.wait(ctx, key)).GetError(); d.GetReason() != kvpb.Reason_REASON_BUSY || d.RetryAfterMs == 0 {
			t.Errorf("beyond the bound: %v", d)
		}
		cancel()
		waittest.Until(t, "there is room again", func() bool { return len(h.wait(t.Context(), key)) == 0 })
	})
}
