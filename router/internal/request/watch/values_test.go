package watch_test

import (
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router"
	"github.com/miruvor/miruvor/router/routertest/livetest"
)

func TestALargeValueIsSentUnlessItWasReplaced(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		h := livetest.Open(t, 1, router.Config{})
		token, large := h.Watch(t, &kvpb.WatchRequest{Key: []byte("k"), KeysOnly: true}).Token, strings.Repeat("v", 100_000)
		h.Put(t, "k", large)
		h.Put(t, "k", "small")
		w := h.BeginWatch(t.Context(), t, &kvpb.WatchRequest{Key: []byte("k"), ResumeToken: token})
		w.Until(func() bool { return len(w.Changes) == 2 })
		if !w.Changes[0].ValueOmitted || w.Changes[1].ValueOmitted {
			t.Errorf("the values are omitted: %v, %v", w.Changes[0].ValueOmitted, w.Changes[1].ValueOmitted)
		}
		w.Want("k=", "k=small")
		h.Put(t, "k", large)
		w.Want("k=" + large)
	})
}

// F1. These stores serve every page from the history.
func TestAResumedWatchGetsEveryValueOf32BytesAndTheLastLargerOne(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		h := livetest.Open(t, 1, router.Config{})
		token := h.Watch(t, &kvpb.WatchRequest{Key: []byte("k"), KeysOnly: true}).Token
		small, replaced, last := strings.Repeat("s", 32), strings.Repeat("r", 33), strings.Repeat("l", 100)
		for _, value := range []string{small, replaced, last} {
			h.Put(t, "k", value)
		}
		w := h.BeginWatch(t.Context(), t, &kvpb.WatchRequest{Key: []byte("k"), ResumeToken: token})
		w.Until(func() bool { return len(w.Changes) == 3 })
		if w.Changes[0].ValueOmitted || !w.Changes[1].ValueOmitted || w.Changes[2].ValueOmitted {
			t.Errorf("changes %v", w.Changes)
		}
		w.Want("k="+small, "k=", "k="+last)
	})
}

// unstoredValue is one byte too long for the history.
var unstoredValue = strings.Repeat("v", 33)

// missChanges makes 2,000 puts, with a token before each 500, and counts the gets that follow.
func missChanges(t *testing.T, h *livetest.Fixture, answerGets bool) (tokens [][]byte, gets *atomic.Int32) {
	for i := range 2000 {
		if i%500 == 0 {
			w := h.Watch(t, &kvpb.WatchRequest{KeysOnly: true})
			tokens = append(tokens, w.Token)
			w.Cancel()
		}
		h.Put(t, fmt.Sprint("k", i), unstoredValue)
	}
	gets = new(atomic.Int32)
	h.Play(func(_ ident.StoreID, r *kvpb.Request, _ func() *kvpb.Response) (*kvpb.Response, bool) {
		if r.GetGet() == nil {
			return nil, false
		}
		gets.Add(1)
		return nil, !answerGets
	})
	return tokens, gets
}

// F1. After a router has failed, all its watches resume.
func TestResumedWatchesShareTheReadsOfValues(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		h := livetest.Open(t, 1, router.Config{})
		tokens, gets := missChanges(t, h, true)
		for range 3 {
			w := h.BeginWatch(t.Context(), t, &kvpb.WatchRequest{ResumeToken: tokens[0]})
			w.Until(func() bool { return len(w.Changes) == 2000 })
			if i := slices.IndexFunc(w.Changes, func(c *kvpb.Change) bool { return string(c.Value) != unstoredValue }); i >= 0 {
				t.Fatalf("change %d is %v", i, w.Changes[i])
			}
		}
		if gets.Load() != 2000 {
			t.Errorf("%d gets for 2,000 values", gets.Load())
		}
	})
}

func TestTheReadsOfResumedWatchesLeaveRoomForClients(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		h := livetest.Open(t, 1, router.Config{MaxInflight: 600, StopTimeout: time.Millisecond})
		tokens, gets := missChanges(t, h, false)
		for _, token := range tokens {
			h.BeginWatch(t.Context(), t, &kvpb.WatchRequest{ResumeToken: token})
		}
		waittest.Until(t, "the watches read their values", func() bool { return gets.Load() >= 512 })
		h.Put(t, "other", "v")
		if gets.Load() != 512 {
			t.Errorf("%d gets run at once", gets.Load())
		}
		// Another store answers the reads, so that the router's stop does not wait for their deadline.
		h.Play(nil)
		h.Lead(1, 2)
		h.Stores[0].Kill()
	})
}

func TestAResumedWatchGetsItsValuesFromARouterThatAdmitsFewRequests(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		h := livetest.Open(t, 1, router.Config{MaxInflight: 128})
		tokens, _ := missChanges(t, h, true)
		w := h.BeginWatch(t.Context(), t, &kvpb.WatchRequest{ResumeToken: tokens[0]})
		w.Until(func() bool { return len(w.Changes) == 2000 })
		if i := slices.IndexFunc(w.Changes, func(c *kvpb.Change) bool { return string(c.Value) != unstoredValue }); i >= 0 {
			t.Errorf("change %d is %v", i, w.Changes[i])
		}
	})
}
