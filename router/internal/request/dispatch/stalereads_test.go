package dispatch_test

import (
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/routertest"
)

// A stale read goes to any replica, and to the leader if that one is too old.
func TestStaleReadsAreSpread(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		h := open(t, 1)
		h.put(t, "k", "v")
		old := map[ident.StoreID]bool{}
		h.Play(func(store ident.StoreID, r *kvpb.Request, apply func() *kvpb.Response) (*kvpb.Response, bool) {
			if r.GetGet().GetStale() == nil {
				return nil, false
			}
			if store != 1 {
				return routertest.Refuse(kvpb.Detail(kvpb.Reason_REASON_TOO_STALE, "it is old")), true
			}
			return apply(), true
		})
		h.Lead(1, 1)
		for range 40 {
			got, err := h.kv.Get(within(t, 10*time.Second), &kvpb.GetRequest{Key: []byte("k"), Stale: &kvpb.Stale{MaxAgeMs: 50}})
			if err != nil || !got.Found {
				t.Fatal(got, err)
			}
		}
		for store := ident.StoreID(1); store <= 3; store++ {
			old[store] = h.Asked(store) > 0
		}
		if !old[2] || !old[3] {
			t.Errorf("asked: %v", old)
		}
	})
}

// A stale read finds the leader even with outdated routes: only the leader serves an idle
// shard.
func TestStaleReadsFindTheLeader(t *testing.T) {
	for name, happens := range map[string]func(h *fixture){
		"a store is down": func(h *fixture) { h.Stores[2].Kill() },
		"another leads":   func(h *fixture) { h.Lead(1, 3) },
	} {
		t.Run(name, func(t *testing.T) {
			waittest.InVirtualTime(t, func(t *testing.T) {
				h := open(t, 1)
				h.put(t, "k", "v")
				happens(h)
				leader := ident.StoreID(1)
				if name == "another leads" {
					leader = 3
				}
				h.Play(func(store ident.StoreID, _ *kvpb.Request, apply func() *kvpb.Response) (*kvpb.Response, bool) {
					if store != leader {
						return routertest.Refuse(kvpb.Detail(kvpb.Reason_REASON_TOO_STALE, "it is old")), true
					}
					return apply(), true
				})
				for range 40 {
					if _, err := h.kv.Get(within(t, 5*time.Second), &kvpb.GetRequest{Key: []byte("k"), Stale: &kvpb.Stale{}}); err != nil {
						t.Fatal(err)
					}
				}
			})
		})
	}
}
