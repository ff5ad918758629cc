package dispatch_test

import (
	"context"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/routertest"
)

// Only a few large values are fetched at once, and all arrive eventually. The stores hold
// their responses until every client has asked.
func TestLargeValueFetchesAreBounded(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		const callers, length = 200, 300 << 10
		const room = 16 << 20 / length // for so many values
		h := open(t, 4)
		h.put(t, "large", strings.Repeat("v", length))
		var whole, lengths atomic.Int64
		h.Play(func(_ ident.StoreID, r *kvpb.Request, apply func() *kvpb.Response) (*kvpb.Response, bool) {
			if r.LongestValue == 0 {
				whole.Add(1)
				return nil, true
			}
			lengths.Add(1)
			return apply(), true
		})
		var clients sync.WaitGroup
		for range callers {
			clients.Go(func() {
				got, err := h.kv.Get(within(t, 30*time.Second), &kvpb.GetRequest{Key: []byte("large")})
				if err != nil || len(got.Value) != length {
					t.Errorf("%d bytes, %v", len(got.GetValue()), err)
				}
			})
		}
		waittest.Until(t, "all have asked, and there is no room for more", func() bool {
			return lengths.Load() >= callers-32 && whole.Load() >= callers-lengths.Load()+room
		})
		if n := whole.Load(); n > 32+room {
			t.Errorf("%d large values are on their way, at most %d should be", n, 32+room)
		}
		h.Play(nil)
		for _, s := range h.Stores { // what was kept back is asked for again
			s.Kill()
			s.Start()
		}
		clients.Wait()
	})
}

// A get that waits for a leader holds no reservation.
func TestLeaderlessShardDoesNotBlockLargeValues(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		h := open(t, 2)
		keys := keysOfStores(h, 2)
		for _, key := range keys {
			h.put(t, key, strings.Repeat("v", 4<<20))
		}
		var turnedAway atomic.Int64
		h.Play(func(store ident.StoreID, r *kvpb.Request, apply func() *kvpb.Response) (*kvpb.Response, bool) {
			if store == 1 && r.LongestValue == 0 {
				turnedAway.Add(1)
				return routertest.Refuse(kvpb.Detail(kvpb.Reason_REASON_BUSY, "not now")), true
			}
			return apply(), true
		})
		var waiting sync.WaitGroup
		defer waiting.Wait()
		ctx, leave := context.WithCancel(within(t, time.Minute))
		defer leave()
		for range 100 {
			waiting.Go(func() { _, _ = h.kv.Get(ctx, &kvpb.GetRequest{Key: []byte(keys[0])}) })
		}
		waittest.Until(t, "many wait", func() bool { return turnedAway.Load() > 200 })
		for range 10 {
			if _, err := h.kv.Get(ctx, &kvpb.GetRequest{Key: []byte(keys[1])}); err != nil {
				t.Fatal(err)
			}
		}
	})
}

// The replica that reported the length serves the value: the others may be too old.
func TestAStaleReadGetsItsLargeValueFromOneReplica(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		const reads = 50
		h := open(t, 1)
		var waiting, attempts atomic.Int64
		h.Play(func(store ident.StoreID, r *kvpb.Request, _ func() *kvpb.Response) (*kvpb.Response, bool) {
			switch {
			case r.GetGet().Stale == nil:
				waiting.Add(1)
				return nil, true
			case store != 1:
				attempts.Add(1)
				return routertest.Refuse(kvpb.Detail(kvpb.Reason_REASON_TOO_STALE, "it is old")), true
			}
			attempts.Add(1)
			got := &kvpb.GetResponse{Found: true, Length: 1 << 20}
			if r.LongestValue == 0 {
				got.Value = make([]byte, got.Length)
			}
			return &kvpb.Response{Answer: &kvpb.Response_Get{Get: got}}, true
		})
		ctx, leave := context.WithCancel(within(t, 30*time.Second))
		var others sync.WaitGroup
		defer others.Wait()
		defer leave()
		for range 40 { // so that many ask
			others.Go(func() { _, _ = h.kv.Get(ctx, &kvpb.GetRequest{Key: []byte("other")}) })
		}
		waittest.Until(t, "the others wait", func() bool { return waiting.Load() == 40 })
		for range reads {
			got, err := h.kv.Get(ctx, &kvpb.GetRequest{Key: []byte("large"), Stale: &kvpb.Stale{}})
			if err != nil || len(got.Value) != 1<<20 {
				t.Fatalf("%d bytes, %v", len(got.GetValue()), err)
			}
		}
		if n := attempts.Load(); n > 3*reads { // a replica that is too old, the length, the value
			t.Errorf("%d reads took %d attempts", reads, n)
		}
	})
}

func TestWhatAStoreShedsGoesToTheClientAtOnce(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		h := open(t, 4)
		var attempts atomic.Int64
		h.Play(func(_ ident.StoreID, r *kvpb.Request, _ func() *kvpb.Response) (*kvpb.Response, bool) {
			if r.GetGet() == nil && r.GetTxnPrepare() == nil {
				return nil, false
			}
			attempts.Add(1)
			d := kvpb.Detail(kvpb.Reason_REASON_BUSY, "large replies fill it")
			d.RetryAfterMs = kvpb.ShedRetryMs
			return routertest.Refuse(d), true
		})
		ctx := within(t, 30*time.Second)
		if _, err := h.kv.Get(ctx, &kvpb.GetRequest{Key: []byte("k")}); !kvpb.DetailOf(err).IsShed() || attempts.Swap(0) != 1 {
			t.Fatalf("a get was repeated, or got %v", err)
		}
		overAllShards := &kvpb.BatchWriteRequest{Atomic: true}
		for key := range byte(64) {
			overAllShards.Writes = append(overAllShards.Writes, &kvpb.Write{Is: &kvpb.Write_Put{Put: &kvpb.PutRequest{Key: []byte{key}}}})
		}
		if _, err := h.kv.BatchWrite(ctx, overAllShards); !kvpb.DetailOf(err).IsShed() || attempts.Load() > 3 {
			t.Errorf("a transaction took %d prepares, and got %v", attempts.Load(), err)
		}
	})
}
