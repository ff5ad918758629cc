package router_test

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/testutil/nettest"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router"
	"github.com/miruvor/miruvor/router/client"
	"github.com/miruvor/miruvor/router/routertest"
	"github.com/miruvor/miruvor/router/routertest/livetest"
)

const snapshotsTaken = `miruvor_router_snapshots_total{result="ok"}`

func putInShard(h *livetest.Fixture, key, value string) {
	h.Inspect(h.ShardOf(key), &kvpb.Request{Call: &kvpb.Request_Put{Put: &kvpb.PutRequest{Key: []byte(key), Value: []byte(value)}}})
}

func valuesOf(records []*kvpb.Record) (values string) {
	for _, r := range records {
		values += string(r.Value)
	}
	return values
}

func TestASmallScanNeedsNoSnapshot(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		h := livetest.Open(t, 6, router.Config{})
		h.PutMany(t, "k", 100, "v")
		h.PutMany(t, "{tag}", 100, "v")
		var pages atomic.Int64
		h.Play(func(_ ident.StoreID, r *kvpb.Request, _ func() *kvpb.Response) (*kvpb.Response, bool) {
			if r.GetScanPage() != nil {
				pages.Add(1)
			}
			return nil, false
		})
		for prefix, want := range map[string]int64{"k": 2 * 3, "{tag}": 1} {
			records, err := h.Scan(t, &kvpb.ScanRequest{Prefix: []byte(prefix)})
			if got := pages.Swap(0); len(records) != 100 || err != nil || got != want {
				t.Errorf("%s: %d records in %d pages, want %d: %v", prefix, len(records), got, want, err)
			}
		}
		if n := h.Metric(t, snapshotsTaken); n != 0 {
			t.Errorf("%v snapshots", n)
		}
	})
}

// The keys of a store change just after each of its pages, so no page has the current values.
func TestAScanShowsNoPageThatIsOutdated(t *testing.T) {
	for _, c := range []struct {
		name      string
		changes   int64
		oldStores bool
		snapshots float64
	}{
		{"one change", 1, false, 0},
		{"steady changes", 9, false, 1},
		{"stores without stamps", 1, true, 1},
	} {
		t.Run(c.name, func(t *testing.T) {
			waittest.InVirtualTime(t, func(t *testing.T) {
				h := livetest.Open(t, 3, router.Config{})
				key := livetest.KeysOfStores(h, 1)[0]
				h.Put(t, key, "0")
				var changes atomic.Int64
				h.Play(func(store ident.StoreID, r *kvpb.Request, apply func() *kvpb.Response) (*kvpb.Response, bool) {
					if r.GetScanPage() == nil || store != 1 {
						return nil, false
					}
					response := apply()
					if c.oldStores {
						response.GetScanPage().Stamps = nil
					}
					if changes.Load() < c.changes {
						putInShard(h, key, fmt.Sprint(changes.Add(1)))
					}
					return response, true
				})
				records, err := h.Scan(t, &kvpb.ScanRequest{Prefix: []byte("key")})
				if got := valuesOf(records); got != fmt.Sprint(changes.Load()) || err != nil {
					t.Errorf("got %q after %d changes: %v", got, changes.Load(), err)
				}
				if n := h.Metric(t, snapshotsTaken); n != c.snapshots {
					t.Errorf("%v snapshots", n)
				}
			})
		})
	}
}

func TestWritesBehindTheLimitOfAScanAreNoConflict(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		h := livetest.Open(t, 3, router.Config{})
		h.PutMany(t, "k", 50, "v")
		h.Play(func(_ ident.StoreID, r *kvpb.Request, _ func() *kvpb.Response) (*kvpb.Response, bool) {
			if r.GetScanPage() != nil {
				putInShard(h, "k", "first")
				putInShard(h, "kz", "last")
			}
			return nil, false
		})
		for _, r := range []*kvpb.ScanRequest{
			{Start: []byte("k\x00"), End: []byte("l"), Limit: 5}, {Start: []byte("k"), End: []byte("kz"), Limit: 5, Reverse: true},
		} {
			if records, err := h.Scan(t, r); valuesOf(records) != "vvvvv" || err != nil || h.Metric(t, snapshotsTaken) != 0 {
				t.Errorf("%v: got %q with %v snapshots: %v", r, valuesOf(records), h.Metric(t, snapshotsTaken), err)
			}
		}
	})
}

func TestALargeScanContinuesInItsStateWhichLaterScansDisplace(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		h := openWithRecords(t, manyRecords)
		var releases atomic.Int64
		var mended atomic.Bool
		h.Play(func(_ ident.StoreID, r *kvpb.Request, _ func() *kvpb.Response) (*kvpb.Response, bool) {
			if r.GetCutStep().GetStep() == kvpb.CutStep_CUT_STEP_RELEASE {
				releases.Add(1)
			}
			if string(r.GetPinPage().GetPage().GetStart()) > "k1" && !mended.Load() {
				return routertest.Refuse(kvpb.Detail(kvpb.Reason_REASON_FAULT, "a bad page")), true
			}
			return nil, false
		})
		stream, err := h.KV.Scan(t.Context(), &kvpb.ScanRequest{Prefix: []byte("k")})
		rest, seen := &kvpb.ScanRequest{Prefix: []byte("k")}, 0
		for err == nil {
			var m *kvpb.ScanResponse
			if m, err = stream.Recv(); err == nil {
				rest.State, rest.PageToken = append(rest.State, m.State...), m.NextPageToken
				seen += len(m.Records)
			}
		}
		if kvpb.DetailOf(err) == nil || releases.Load() != 0 {
			t.Fatalf("%d releases after %v", releases.Load(), err)
		}
		mended.Store(true)
		h.Put(t, "kz", "later")
		if records, err := h.Scan(t, rest); seen+len(records) != manyRecords || err != nil {
			t.Errorf("got %d and %d records: %v", seen, len(records), err)
		}
		// A broken connection can lose the end of a scan that has succeeded.
		if records, err := h.Scan(t, rest); seen+len(records) != manyRecords || err != nil {
			t.Errorf("once more, got %d and %d records: %v", seen, len(records), err)
		}
		for range 16 {
			if _, err := h.Scan(t, &kvpb.ScanRequest{Limit: 400}); err != nil {
				t.Fatal(err)
			}
		}
		waittest.Until(t, "each store has released the state", func() bool { return releases.Load() == 3 })
	})
}

func TestALargeScanKeepsItsStateForASlowReader(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		h := livetest.Open(t, 3, router.Config{ScanWindowBytes: 256 << 10})
		h.PutMany(t, "k", manyRecords, strings.Repeat("v", 1000))
		kv := h.Client(t, client.Options{})
		expirePins(h, snapshotIdle)
		if n := takeSlowly(t, kv.Scan(t.Context(), client.Range{}), 300*time.Millisecond); n != manyRecords {
			t.Errorf("a slow reader got %d records", n)
		}
	})
}

func TestAScanThatHasSentNothingTakesAnotherSnapshot(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		h := openWithRecords(t, manyRecords)
		var lost atomic.Bool
		h.Play(func(_ ident.StoreID, r *kvpb.Request, _ func() *kvpb.Response) (*kvpb.Response, bool) {
			return routertest.Refuse(kvpb.Detail(kvpb.Reason_REASON_CUT_LOST, "restarted")), r.GetPinPage() != nil && !lost.Swap(true)
		})
		records, err := h.Scan(t, &kvpb.ScanRequest{})
		if taken := h.Metric(t, snapshotsTaken); len(records) != manyRecords || err != nil || taken != 2 {
			t.Errorf("%d records from %v snapshots: %v", len(records), taken, err)
		}
	})
}

func TestTheErrorOfAScanWithoutAStateNamesTheLooseKind(t *testing.T) {
	for reason, refuses := range map[kvpb.Reason]func(*kvpb.Request) bool{
		kvpb.Reason_REASON_CUT_LOST:       func(r *kvpb.Request) bool { return string(r.GetPinPage().GetPage().GetStart()) > "k1" },
		kvpb.Reason_REASON_QUOTA_EXCEEDED: func(r *kvpb.Request) bool { return len(r.GetCutStep().GetRanges()) > 0 },
	} {
		t.Run(reason.String(), func(t *testing.T) {
			waittest.InVirtualTime(t, func(t *testing.T) {
				h := openWithRecords(t, manyRecords)
				h.Play(func(_ ident.StoreID, r *kvpb.Request, _ func() *kvpb.Response) (*kvpb.Response, bool) {
					return routertest.Refuse(kvpb.Detail(reason, "no snapshot")), refuses(r)
				})
				if _, err := h.Scan(t, &kvpb.ScanRequest{}); livetest.ReasonOf(t, err) != reason || !strings.Contains(err.Error(), "the option loose") {
					t.Errorf("got %v", err)
				}
				if records, err := h.Scan(t, &kvpb.ScanRequest{Loose: true}); len(records) != manyRecords || err != nil {
					t.Errorf("a loose scan got %d records: %v", len(records), err)
				}
				response, err := nettest.HTTPClient().Get("http://" + h.Router.HTTPAddr() + "/v1/scan")
				if err != nil {
					t.Fatal(err)
				}
				defer response.Body.Close()
				body, err := io.ReadAll(response.Body)
				if (response.StatusCode == http.StatusOK && !errors.Is(err, io.ErrUnexpectedEOF)) || !strings.Contains(string(body), "the option loose") {
					t.Errorf("over HTTP: %s, %v", response.Status, err)
				}
			})
		})
	}
}
