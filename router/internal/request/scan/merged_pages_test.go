package scan_test

import (
	"fmt"
	"slices"
	"sync/atomic"
	"testing"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router"
	"github.com/miruvor/miruvor/router/routertest/livetest"
)

// withKeys returns a router over 12 shards, and the sorted keys that they hold.
func withKeys(t *testing.T, valueBytes int) (*livetest.Fixture, []string) {
	h := livetest.Open(t, 12, router.Config{})
	keys := make([]string, 200)
	for i := range keys {
		keys[i] = fmt.Sprintf("key%03d", i)
		h.Put(t, keys[i], string(make([]byte, valueBytes)))
	}
	return h, keys
}

func wantScan(t *testing.T, h *livetest.Fixture, r *kvpb.ScanRequest, want []string) {
	t.Helper()
	records, err := h.Scan(t, r)
	var got []string
	for _, record := range records {
		got = append(got, string(record.Key))
	}
	if err != nil || !slices.Equal(got, want) {
		t.Fatalf("got %q, %v; want %q", got, err, want)
	}
}

// countPages counts the requests for merged and for single pages. The stores see each after change.
func countPages(h *livetest.Fixture, change func(*kvpb.ScanPageRequest)) (merged, single *atomic.Int32) {
	merged, single = &atomic.Int32{}, &atomic.Int32{}
	h.Play(func(_ ident.StoreID, r *kvpb.Request, _ func() *kvpb.Response) (*kvpb.Response, bool) {
		if r.GetScanPage().GetOthers() != nil {
			merged.Add(1)
		} else {
			single.Add(1)
		}
		change(r.GetScanPage())
		return nil, false
	})
	return merged, single
}

func TestAShortScanAsksEachStoreOnce(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		h, keys := withKeys(t, 1)
		for _, stale := range []*kvpb.Stale{nil, {MaxAgeMs: 1000}} {
			merged, single := countPages(h, func(*kvpb.ScanPageRequest) {})
			wantScan(t, h, &kvpb.ScanRequest{Start: []byte(keys[50]), Limit: 30, Stale: stale, Loose: true}, keys[50:80])
			if int(merged.Load()) != len(h.Stores) || single.Load() != 0 {
				t.Errorf("stale %v: %d merged and %d single pages", stale, merged.Load(), single.Load())
			}
		}
	})
}

func TestAScanAsksSinglyWhereStoresDoNotMerge(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		h, keys := withKeys(t, 1)
		_, single := countPages(h, func(r *kvpb.ScanPageRequest) { r.Others = nil })
		wantScan(t, h, &kvpb.ScanRequest{Loose: true}, keys)
		if want := 12 - len(h.Stores); int(single.Load()) != want {
			t.Errorf("%d single pages, want %d", single.Load(), want)
		}
	})
}

// The leader of one shard changes before the first, second or third page of its store.
func TestAShardThatIsLeftOutContinuesWhereItWas(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		for page := range int32(3) {
			h, keys := withKeys(t, 8<<10)
			var pages atomic.Int32
			h.Play(func(store ident.StoreID, r *kvpb.Request, _ func() *kvpb.Response) (*kvpb.Response, bool) {
				if others := r.GetScanPage().GetOthers(); store == 1 && others != nil && pages.Add(1) == page+1 {
					h.Lead(ident.ShardID(others.Shards[0]), 2)
				}
				return nil, false
			})
			wantScan(t, h, &kvpb.ScanRequest{Loose: true}, keys)
			if pages.Load() != page+1 {
				t.Errorf("store 1 was asked for %d merged pages, and left out a shard in page %d", pages.Load(), page+1)
			}
		}
	})
}

func TestALongScanGoesOnWithSingleShards(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		h, keys := withKeys(t, 16<<10)
		var first atomic.Int32
		merged, single := countPages(h, func(r *kvpb.ScanPageRequest) {
			if r.FirstOfAll {
				first.Add(1)
			}
		})
		slices.Reverse(keys)
		wantScan(t, h, &kvpb.ScanRequest{Reverse: true, Loose: true}, keys)
		if int(merged.Load()) != 3*len(h.Stores) || single.Load() < 12 || int(first.Load()) != len(h.Stores) {
			t.Errorf("%d merged and %d single pages, %d marked as first", merged.Load(), single.Load(), first.Load())
		}
	})
}
