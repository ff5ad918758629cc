package router_test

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
)

func TestALargeValueIsSentUnlessItWasReplaced(t *testing.T) {
	h := open(t, 1, router.Config{})
	token, large := h.watch(t, &kvpb.WatchRequest{Key: []byte("k"), KeysOnly: true}).token, strings.Repeat("v", 100_000)
	h.put(t, "k", large)
	h.put(t, "k", "small")
	w := h.beginWatch(t.Context(), t, &kvpb.WatchRequest{Key: []byte("k"), ResumeToken: token})
	w.until(func() bool { return len(w.changes) == 2 })
	if !w.changes[0].ValueOmitted || w.changes[1].ValueOmitted {
		t.Errorf("the values are omitted: %v, %v", w.changes[0].ValueOmitted, w.changes[1].ValueOmitted)
	}
	w.want("k=", "k=small")
	h.put(t, "k", large)
	w.want("k=" + large)
}

// F1. These stores serve every page from the history.
func TestAResumedWatchGetsEveryValueOf32BytesAndTheLastLargerOne(t *testing.T) {
	h := open(t, 1, router.Config{})
	token := h.watch(t, &kvpb.WatchRequest{Key: []byte("k"), KeysOnly: true}).token
	small, replaced, last := strings.Repeat("s", 32), strings.Repeat("r", 33), strings.Repeat("l", 100)
	for _, value := range []string{small, replaced, last} {
		h.put(t, "k", value)
	}
	w := h.beginWatch(t.Context(), t, &kvpb.WatchRequest{Key: []byte("k"), ResumeToken: token})
	w.until(func() bool { return len(w.changes) == 3 })
	if w.changes[0].ValueOmitted || !w.changes[1].ValueOmitted || w.changes[2].ValueOmitted {
		t.Errorf("changes %v", w.changes)
	}
	w.want("k="+small, "k=", "k="+last)
}

// unstoredValue is one byte too long for the history.
var unstoredValue = strings.Repeat("v", 33)

// missChanges makes 2,000 puts, with a token before each 500, and counts the gets that follow.
func missChanges(t *testing.T, h *fixture, answerGets bool) (tokens [][]byte, gets *atomic.Int32) {
	for i := range 2000 {
		if i%500 == 0 {
			w := h.watch(t, &kvpb.WatchRequest{KeysOnly: true})
			tokens = append(tokens, w.token)
			w.cancel()
		}
		h.put(t, fmt.Sprint("k", i), unstoredValue)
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
	h := open(t, 1, router.Config{})
	tokens, gets := missChanges(t, h, true)
	for range 3 {
		w := h.beginWatch(t.Context(), t, &kvpb.WatchRequest{ResumeToken: tokens[0]})
		w.until(func() bool { return len(w.changes) == 2000 })
		if i := slices.IndexFunc(w.changes, func(c *kvpb.Change) bool { return string(c.Value) != unstoredValue }); i >= 0 {
			t.Fatalf("change %d is %v", i, w.changes[i])
		}
	}
	if gets.Load() != 2000 {
		t.Errorf("%d gets for 2,000 values", gets.Load())
	}
}

func TestTheReadsOfResumedWatchesLeaveRoomForClients(t *testing.T) {
	h := open(t, 1, router.Config{MaxInflight: 600, StopTimeout: time.Millisecond})
	tokens, gets := missChanges(t, h, false)
	for _, token := range tokens {
		h.beginWatch(t.Context(), t, &kvpb.WatchRequest{ResumeToken: token})
	}
	waittest.Until(t, "the watches read their values", func() bool { return gets.Load() >= 512 })
	h.put(t, "other", "v")
	if gets.Load() != 512 {
		t.Errorf("%d gets run at once", gets.Load())
	}
}

func TestAResumedWatchGetsItsValuesFromARouterThatAdmitsFewRequests(t *testing.T) {
	h := open(t, 1, router.Config{MaxInflight: 128})
	tokens, _ := missChanges(t, h, true)
	w := h.beginWatch(t.Context(), t, &kvpb.WatchRequest{ResumeToken: tokens[0]})
	w.until(func() bool { return len(w.changes) == 2000 })
	if i := slices.IndexFunc(w.changes, func(c *kvpb.Change) bool { return string(c.Value) != unstoredValue }); i >= 0 {
		t.Errorf("change %d is %v", i, w.changes[i])
	}
}
