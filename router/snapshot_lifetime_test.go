package router_test

import (
	"errors"
	"fmt"
	"io"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router"
	"github.com/miruvor/miruvor/router/client"
	"github.com/miruvor/miruvor/router/routertest"
	"github.com/miruvor/miruvor/router/routertest/livetest"
)

// A store keeps an unused snapshot or cut for so long.
const (
	snapshotIdle = 35 * time.Second
	cutIdle      = 2 * time.Minute
)

// pinClock makes the fake stores drop their pins as real ones do.
type pinClock struct {
	mu       sync.Mutex
	used     map[ident.StoreID]time.Time
	released map[ident.StoreID]bool
}

func expirePins(h *livetest.Fixture, idle time.Duration) *pinClock {
	c := &pinClock{used: map[ident.StoreID]time.Time{}, released: map[ident.StoreID]bool{}}
	h.Play(func(store ident.StoreID, r *kvpb.Request, _ func() *kvpb.Response) (*kvpb.Response, bool) {
		if r.GetCutStep() == nil && r.GetPinPage() == nil && r.GetPinGet() == nil {
			return nil, false
		}
		c.mu.Lock()
		defer c.mu.Unlock()
		if at, ok := c.used[store]; c.released[store] || (ok && time.Since(at) >= idle) {
			return routertest.Refuse(kvpb.Detail(kvpb.Reason_REASON_CUT_LOST, "store %d has dropped its pins", store)), true
		}
		c.used[store], c.released[store] = time.Now(), r.GetCutStep().GetStep() == kvpb.CutStep_CUT_STEP_RELEASE
		return nil, false
	})
	return c
}

func (c *pinClock) hasReleased(store ident.StoreID) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.released[store]
}

// manyRecords of 1 KB exceed the buffers of the router and of gRPC.
const manyRecords = 2000

func openWithRecords(t *testing.T, n int) *livetest.Fixture {
	h := livetest.Open(t, 3, router.Config{MaxScans: 1, ScanWindowBytes: 256 << 10})
	h.PutMany(t, "k", n, strings.Repeat("v", 1000))
	return h
}

func spend(d time.Duration) { <-time.After(d) }

// takeSlowly spends some time on each record, and returns their number.
func takeSlowly(t *testing.T, records func(func(client.Record, error) bool), each time.Duration) (n int) {
	t.Helper()
	for _, err := range records {
		if err != nil {
			t.Fatalf("after %d records: %v", n, err)
		}
		n++
		spend(each)
	}
	return n
}

func TestASnapshotLivesWhileItsRecordsAreTaken(t *testing.T) {
	for name, c := range map[string]struct {
		records int
		each    time.Duration
	}{
		"the router is still sending":         {manyRecords, 145 * time.Millisecond},
		"the router has sent all":             {100, time.Second},
		"the pauses are as long as permitted": {4, 29 * time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			waittest.InVirtualTime(t, func(t *testing.T) {
				h := openWithRecords(t, c.records)
				expirePins(h, snapshotIdle)
				s := takeSnapshot(t, h.Client(t, client.Options{}), "k")
				taken := takeSlowly(t, s.Scan(t.Context(), client.Range{}), c.each)
				if counted, err := s.Count(t.Context(), client.Range{}); taken != c.records || int(counted) != c.records {
					t.Errorf("took %d records, and then counted %d: %v", taken, counted, err)
				}
				spend(snapshotIdle)
				if _, err := s.Count(t.Context(), client.Range{}); !errors.Is(err, client.ErrSnapshotLost) {
					t.Errorf("a forgotten snapshot gives %v", err)
				}
			})
		})
	}
}

func TestACutLivesWhileItsRecordsAreTaken(t *testing.T) {
	for _, records := range []int{manyRecords, 100} {
		waittest.InVirtualTime(t, func(t *testing.T) {
			h := openWithRecords(t, records)
			expirePins(h, cutIdle)
			kv := h.Client(t, client.Options{})
			made, err := kv.CreateCut(t.Context())
			if err != nil {
				t.Fatal(err)
			}
			all := client.Range{Cut: made.Token}
			taken := takeSlowly(t, kv.Scan(t.Context(), all), 10*time.Minute/time.Duration(records))
			if counted, err := kv.Count(t.Context(), all); taken != records || int(counted) != records {
				t.Errorf("took %d of %d records, and then counted %d: %v", taken, records, counted, err)
			}
		})
	}
}

// openSnapshotScan scans a new snapshot as a client does that renews nothing.
func openSnapshotScan(t *testing.T, h *livetest.Fixture) (*client.Snapshot, kvpb.KV_ScanClient) {
	t.Helper()
	s := takeSnapshot(t, h.Client(t, client.Options{}), "k")
	stream, err := h.KV.ScanSnapshot(t.Context(), &kvpb.ScanSnapshotRequest{Token: s.Token()})
	if err != nil {
		t.Fatal(err)
	}
	return s, stream
}

func TestARouterRenewsASnapshotWhileItsScanIsOpen(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		h := openWithRecords(t, manyRecords)
		expirePins(h, snapshotIdle)
		_, stream := openSnapshotScan(t, h)
		spend(4 * time.Minute)
		var taken int
		var err error
		for err == nil {
			var m *kvpb.ScanResponse
			m, err = stream.Recv()
			taken += len(m.GetRecords())
		}
		if !errors.Is(err, io.EOF) || taken != manyRecords {
			t.Errorf("after %d records: %v", taken, err)
		}
	})
}

func TestAnAbandonedScanEndsAndSoDoesItsSnapshot(t *testing.T) {
	for closed, within := range map[bool]time.Duration{true: 31 * time.Second, false: 5*time.Minute + snapshotIdle + time.Second} {
		waittest.InVirtualTime(t, func(t *testing.T) {
			h := openWithRecords(t, manyRecords)
			expirePins(h, snapshotIdle)
			s, _ := openSnapshotScan(t, h)
			spend(time.Second)
			if _, err := h.Scan(t, &kvpb.ScanRequest{Limit: 1}); livetest.ReasonOf(t, err) != kvpb.Reason_REASON_BUSY {
				t.Fatalf("the scan does not hold the only slot: %v", err)
			}
			if closed {
				s.Close()
			}
			spend(within)
			if _, err := h.Scan(t, &kvpb.ScanRequest{Limit: 1}); err != nil {
				t.Errorf("after %v, another scan gives %v", within, err)
			}
			if _, _, err := s.Get(t.Context(), []byte("k1")); !errors.Is(err, client.ErrSnapshotLost) {
				t.Errorf("after %v, the snapshot gives %v", within, err)
			}
		})
	}
}

func TestScansOfLiveKeysOutlastASlowReader(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		kv := openWithRecords(t, manyRecords).Client(t, client.Options{})
		tx := kv.Begin(livetest.Within(t, time.Hour))
		for name, records := range map[string]func(func(client.Record, error) bool){
			"a plain scan": kv.Scan(t.Context(), client.Range{}), "a transaction": tx.Scan(client.Range{Prefix: []byte("k")}),
		} {
			if taken := takeSlowly(t, records, 200*time.Millisecond); taken != manyRecords {
				t.Errorf("%s gave %d records", name, taken)
			}
		}
	})
}

func TestASlowReaderGetsTheStateOfAWatchOnce(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		const records = 800
		kv := openWithRecords(t, records).Client(t, client.Options{})
		taken := 0
		for event, err := range kv.Watch(t.Context(), client.Watch{Prefix: []byte("k"), WithState: true}) {
			switch {
			case err != nil, event.Kind == client.EventReset && taken > 0, event.Kind == client.EventReady && taken != records:
				t.Fatalf("after %d records came an event of kind %v: %v", taken, event.Kind, err)
			case event.Kind == client.EventReady:
				return
			case event.Kind == client.EventPut:
				taken++
				spend(400 * time.Millisecond)
			}
		}
	})
}

// outages are the ways in which a store can become unreachable.
var outages = map[string]func(*routertest.Store){
	"dead":   (*routertest.Store).Kill,
	"silent": func(s *routertest.Store) { s.Silence(true) },
}

// timed returns how long a call takes.
func timed(call func() error) (time.Duration, error) {
	began := time.Now()
	err := call()
	return time.Since(began), err
}

func TestASnapshotOnAnUnreachableStoreIsLost(t *testing.T) {
	for name, begin := range outages {
		t.Run(name, func(t *testing.T) {
			waittest.InVirtualTime(t, func(t *testing.T) {
				h := openWithRecords(t, 10)
				key := []byte(livetest.KeysOfStores(h, 1)[0])
				s := takeSnapshot(t, h.Client(t, client.Options{}), "")
				get := func() error { _, _, err := s.Get(t.Context(), key); return err }
				begin(h.Stores[0])
				if took, err := timed(get); !errors.Is(err, client.ErrSnapshotLost) || took > 2500*time.Millisecond {
					t.Errorf("the first read failed after %v: %v", took, err)
				}
				spend(3 * time.Second)
				for what, read := range map[string]func() error{
					"get":  get,
					"scan": func() error { _, err := s.Count(t.Context(), client.Range{}); return err },
					"dump": func() error {
						_, err := h.KV.Dump(t.Context(), &kvpb.DumpRequest{Key: key, CutToken: s.Token()})
						return err
					},
				} {
					if took, err := timed(read); !strings.Contains(fmt.Sprint(err), "unreachable for") || took > 0 {
						t.Errorf("a later %s failed after %v: %v", what, took, err)
					}
				}
				if took, err := timed(s.Close); err != nil || took > 0 {
					t.Errorf("closed after %v: %v", took, err)
				}
			})
		})
	}
}

func TestASnapshotOutlastsAShortOutage(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		h := openWithRecords(t, 10)
		pins := expirePins(h, snapshotIdle)
		s := takeSnapshot(t, h.Client(t, client.Options{}), "k")
		store := h.Stores[0] // unlike a real one, it keeps its pins in a restart
		store.Kill()
		time.AfterFunc(time.Second, store.Start)
		if n, err := s.Count(t.Context(), client.Range{}); n != 10 {
			t.Errorf("counted %d: %v", n, err)
		}

		store.Kill()
		if took, err := timed(s.Close); err != nil || took > 100*time.Millisecond {
			t.Errorf("closed after %v: %v", took, err)
		}
		store.Start()
		waittest.Until(t, "the release reaches the store", func() bool { return pins.hasReleased(store.ID) })
	})
}

func TestCloseGivesUpOnARouterThatWaits(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		h := openWithRecords(t, 1)
		s := takeSnapshot(t, h.Client(t, client.Options{}), "k")
		h.Play(func(ident.StoreID, *kvpb.Request, func() *kvpb.Response) (*kvpb.Response, bool) { return nil, true })
		if took, err := timed(s.Close); err != nil || took > time.Second {
			t.Errorf("closed after %v: %v", took, err)
		}
	})
}

func TestACutIsLostAfterAMinuteWithoutItsStore(t *testing.T) {
	for name, begin := range outages {
		t.Run(name, func(t *testing.T) {
			waittest.InVirtualTime(t, func(t *testing.T) {
				h := openWithRecords(t, 10)
				kv := h.Client(t, client.Options{})
				made, err := kv.CreateCut(t.Context())
				if err != nil {
					t.Fatal(err)
				}
				begin(h.Stores[0])
				spend(40 * time.Second)
				if _, err := kv.Count(t.Context(), client.Range{Cut: made.Token}); !errors.Is(err, client.ErrTemporary) {
					t.Errorf("within the minute: %v", err)
				}
				spend(15 * time.Second)
				if _, err := kv.Count(t.Context(), client.Range{Cut: made.Token}); !errors.Is(err, client.ErrCutLost) {
					t.Errorf("after it: %v", err)
				}
				if took, err := timed(func() error { return kv.ReleaseCut(t.Context(), made.Token) }); err != nil || took > 0 {
					t.Errorf("released after %v: %v", took, err)
				}
			})
		})
	}
}
