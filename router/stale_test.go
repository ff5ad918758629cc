package router_test

import (
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router"
	"github.com/miruvor/miruvor/router/routertest"
	"github.com/miruvor/miruvor/router/routertest/livetest"
	"github.com/miruvor/miruvor/shard/request"
)

// inZoneB returns a router in the zone of store 2, and keys in 12 shards.
func inZoneB(t *testing.T) (h *livetest.Fixture, keys [][]byte) {
	h = &livetest.Fixture{Cluster: routertest.New(t, 3, 12)}
	h.Label("a", "b", "c")
	h.Serve(t, router.Config{Placement: routertest.Placement{Cluster: h.Cluster}, Labels: map[string]string{"zone": "b"}})
	waittest.Until(t, "the router is ready", func() bool { return h.Router.Ready() == nil })
	for i := range 60 {
		keys = append(keys, fmt.Appendf(nil, "key%02d", i))
		h.Put(t, string(keys[i]), "v")
	}
	return h, keys
}

// playStore2 lets a function answer the stale reads at store 2. It counts those, and the ones at other stores.
func playStore2(h *livetest.Fixture, answer func(r *kvpb.Request, apply func() *kvpb.Response) *kvpb.Response) (near, far *atomic.Int32) {
	near, far = &atomic.Int32{}, &atomic.Int32{}
	h.Play(func(store ident.StoreID, r *kvpb.Request, apply func() *kvpb.Response) (*kvpb.Response, bool) {
		switch {
		case request.Stale(r) == nil:
		case store == 2:
			near.Add(1)
			return answer(r, apply), true
		default:
			far.Add(1)
		}
		return nil, false
	})
	return near, far
}

var fiveSeconds = &kvpb.Stale{MaxAgeMs: 5000}

func getEachStale(t *testing.T, h *livetest.Fixture, keys [][]byte) {
	t.Helper()
	for _, key := range keys {
		if got, err := h.KV.Get(livetest.Within(t, 5*time.Second), &kvpb.GetRequest{Key: key, Stale: fiveSeconds}); err != nil || !got.Found {
			t.Fatal(got, err)
		}
	}
}

func TestStaleReadsStayInTheZone(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		h, keys := inZoneB(t)
		near, far := playStore2(h, func(_ *kvpb.Request, apply func() *kvpb.Response) *kvpb.Response { return apply() })
		if records, err := h.Scan(t, &kvpb.ScanRequest{Stale: fiveSeconds}); err != nil || len(records) != len(keys) || near.Load() != 1 {
			t.Errorf("a scan found %d records in %d requests: %v", len(records), near.Load(), err)
		}
		getEachStale(t, h, keys)
		if _, err := h.KV.BatchGet(t.Context(), &kvpb.BatchGetRequest{Keys: keys, Stale: fiveSeconds}); err != nil {
			t.Error(err)
		}
		if far.Load() != 0 {
			t.Errorf("%d requests left the zone, and %d stayed", far.Load(), near.Load())
		}
	})
}

func TestAHungFollowerDelaysOnlyOneStaleRead(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		h, keys := inZoneB(t)
		for _, shard := range h.Shards() {
			h.Lead(shard, 1)
		}
		for _, key := range keys {
			h.Get(t, string(key)) // the router learns the leaders
		}
		near, _ := playStore2(h, func(*kvpb.Request, func() *kvpb.Response) *kvpb.Response { return nil })
		getEachStale(t, h, keys)
		if near.Load() != 1 {
			t.Errorf("%d reads waited for the hung store", near.Load())
		}
	})
}

func TestAStaleScanOfOldFollowersAsksEachLeaderOnce(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		h, keys := inZoneB(t)
		near, far := playStore2(h, func(r *kvpb.Request, apply func() *kvpb.Response) *kvpb.Response {
			others := r.GetScanPage().GetOthers().GetShards()
			if len(others) < 11 {
				return apply() // the shards that store 2 leads
			}
			page := &kvpb.ScanPageResponse{Merged: true, LeftOut: append(others, r.Target.Shard)}
			return &kvpb.Response{Answer: &kvpb.Response_ScanPage{ScanPage: page}}
		})
		if records, err := h.Scan(t, &kvpb.ScanRequest{Stale: fiveSeconds}); err != nil || len(records) != len(keys) {
			t.Fatalf("a scan found %d records: %v", len(records), err)
		}
		if far.Load() != 2 {
			t.Errorf("%d requests left the zone, and %d stayed", far.Load(), near.Load())
		}
	})
}
