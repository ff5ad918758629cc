package scan_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router"
	"github.com/miruvor/miruvor/router/client"
	"github.com/miruvor/miruvor/router/routertest"
	"github.com/miruvor/miruvor/router/routertest/livetest"
)

// Leaders change and stores are busy during the scans.
func TestScanMatchesASortedModel(t *testing.T) {
	h := livetest.Open(t, 7, router.Config{ScanWindowBytes: 1}) // the smallest pages there are
	model := fill(t, h)
	trouble(h)
	rapid.Check(t, func(rt *rapid.T) {
		r := anyScan(rt)
		got, err := h.Scan(t, r)
		if err != nil {
			rt.Fatal(err)
		}
		compare(rt, got, expected(model, r))
	})
}

// During concurrent writes, every unchanged key is returned once and in order.
func TestScanMissesNoStableKey(t *testing.T) {
	h := livetest.Open(t, 7, router.Config{ScanWindowBytes: 1})
	model := fill(t, h)
	trouble(h)
	written, stop := writePassing(t, h)
	defer stop()
	met := 0
	rapid.Check(t, func(rt *rapid.T) {
		r := anyScan(rt)
		before := written.Load()
		got, err := h.Scan(t, r)
		if err != nil {
			rt.Fatal(err)
		}
		if written.Load() > before {
			met++
		}
		inOrder(rt, got, r.Reverse)
		stayed := slices.DeleteFunc(slices.Clone(got), isPassing)
		full := r.Limit > 0 && uint64(len(got)) == r.Limit
		r.Limit = 0
		want := expected(model, r)
		if full { // some of its places went to passing keys
			want = want[:min(len(stayed), len(want))]
		}
		compare(rt, stayed, want)
	})
	if met == 0 {
		t.Error("nothing was written during any scan: the test says nothing")
	}
}

// fill writes keys that stay, and returns them in order.
func fill(t *testing.T, h *livetest.Fixture) (model []*kvpb.Record) {
	for i := range 600 {
		key := fmt.Sprintf("%c%03d", 'a'+i%3, i)
		if i%50 == 0 {
			key = fmt.Sprintf("{t%d}%d", i%100, i)
		}
		value := bytes.Repeat([]byte{byte(i)}, i*7%300)
		h.Put(t, key, string(value))
		model = append(model, &kvpb.Record{Key: []byte(key), Value: value})
	}
	slices.SortFunc(model, func(a, b *kvpb.Record) int { return bytes.Compare(a.Key, b.Key) })
	return model
}

// trouble has leaders change and stores be busy all the time.
func trouble(h *livetest.Fixture) {
	var turn atomic.Uint64
	h.Play(func(_ ident.StoreID, r *kvpb.Request, _ func() *kvpb.Response) (*kvpb.Response, bool) {
		n := turn.Add(1)
		if n%7 == 0 {
			h.Lead(ident.ShardID(r.Target.Shard), ident.StoreID(n%3+1))
		}
		if n%11 == 0 {
			return routertest.Refuse(kvpb.Detail(kvpb.Reason_REASON_BUSY, "for a moment")), true
		}
		return nil, false
	})
}

// passing ends the keys that come and go.
var passing = []byte("~")

func isPassing(r *kvpb.Record) bool { return bytes.HasSuffix(r.Key, passing) }

// writePassing puts and removes keys among those that stay, and counts them.
func writePassing(t *testing.T, h *livetest.Fixture) (written *atomic.Int64, stop func()) {
	ctx, cancel := context.WithCancel(t.Context())
	written = new(atomic.Int64)
	var writer sync.WaitGroup
	writer.Go(func() {
		key := func(i int) []byte { return fmt.Appendf(nil, "%c%03d%s", 'a'+i%3, i%600, passing) }
		for i := 0; ctx.Err() == nil; i++ {
			_, err := h.KV.Put(ctx, &kvpb.PutRequest{Key: key(i)})
			if err == nil {
				_, err = h.KV.Delete(ctx, &kvpb.DeleteRequest{Key: key(i + 300)})
			}
			if err != nil && ctx.Err() == nil {
				t.Error(err)
				return
			}
			written.Add(1)
		}
	})
	return written, func() { cancel(); writer.Wait() }
}

func anyScan(rt *rapid.T) *kvpb.ScanRequest {
	r := &kvpb.ScanRequest{
		Limit:    rapid.SampledFrom([]uint64{0, 0, 1, 10, 250, 10000}).Draw(rt, "limit"),
		Reverse:  rapid.Bool().Draw(rt, "reverse"),
		KeysOnly: rapid.Bool().Draw(rt, "keys only"),
	}
	if rapid.Bool().Draw(rt, "by prefix") {
		r.Prefix = []byte(rapid.SampledFrom([]string{"a", "b0", "c59", "{t", "{t0}", "{t50}5", "\xff", "zzz"}).Draw(rt, "prefix"))
		return r
	}
	bound := rapid.OneOf(rapid.Just(""), rapid.StringMatching(`[a-c][0-9]{0,3}`))
	r.Start, r.End = []byte(bound.Draw(rt, "start")), []byte(bound.Draw(rt, "end"))
	return r
}

func inOrder(t *rapid.T, got []*kvpb.Record, reverse bool) {
	for i := 1; i < len(got); i++ {
		if c := bytes.Compare(got[i-1].Key, got[i].Key); c == 0 || (c > 0) != reverse {
			t.Fatalf("%q comes before %q", got[i-1].Key, got[i].Key)
		}
	}
}

func expected(model []*kvpb.Record, r *kvpb.ScanRequest) []*kvpb.Record {
	var want []*kvpb.Record
	for _, m := range model {
		inside := bytes.Compare(m.Key, r.Start) >= 0 && (len(r.End) == 0 || bytes.Compare(m.Key, r.End) < 0)
		if inside && bytes.HasPrefix(m.Key, r.Prefix) {
			want = append(want, m)
		}
	}
	if r.Reverse {
		slices.Reverse(want)
	}
	if r.Limit > 0 && uint64(len(want)) > r.Limit {
		want = want[:r.Limit]
	}
	if r.KeysOnly {
		for i, m := range want {
			want[i] = &kvpb.Record{Key: m.Key}
		}
	}
	return want
}

func compare(t *rapid.T, got, want []*kvpb.Record) {
	if len(got) != len(want) {
		t.Fatalf("%d records, want %d", len(got), len(want))
	}
	for i := range got {
		if !bytes.Equal(got[i].Key, want[i].Key) || !bytes.Equal(got[i].Value, want[i].Value) {
			t.Fatalf("record %d is %q, want %q", i, got[i].Key, want[i].Key)
		}
	}
}

// A prefix that contains a whole tag maps to one shard.
func TestScanOfATagReadsOneShard(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		h := livetest.Open(t, 16, router.Config{})
		h.Put(t, "{u1}a", "1")
		h.Put(t, "{u1}b", "2")
		var asked atomic.Int32
		h.Play(func(ident.StoreID, *kvpb.Request, func() *kvpb.Response) (*kvpb.Response, bool) {
			asked.Add(1)
			return nil, false
		})
		for _, r := range []*kvpb.ScanRequest{{Prefix: []byte("{u1}")}, {Start: []byte("{u1}a"), End: []byte("{u1}c")}} {
			asked.Store(0)
			got, err := h.Scan(t, r)
			if err != nil || len(got) != 2 || asked.Load() != 1 {
				t.Fatalf("%v: %d records, %d pages, %v", r, len(got), asked.Load(), err)
			}
		}
	})
}

func TestOnlyTheFirstPagesOfAScanOverAllShardsAreMarked(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		h := livetest.Open(t, 2, router.Config{})
		for i := range 20 {
			h.Put(t, fmt.Sprint("{u1}", i), string(make([]byte, 4000)))
		}
		for prefix, want := range map[string]int32{"": 2, "{u1}": 0} {
			var pages, marked atomic.Int32
			h.Play(func(_ ident.StoreID, r *kvpb.Request, _ func() *kvpb.Response) (*kvpb.Response, bool) {
				pages.Add(1)
				if r.GetScanPage().GetFirstOfAll() {
					marked.Add(1)
				}
				return nil, false
			})
			if _, err := h.Scan(t, &kvpb.ScanRequest{Prefix: []byte(prefix), Loose: true}); err != nil || marked.Load() != want || pages.Load() <= want {
				t.Errorf("prefix %q: %d of %d pages are marked, %v", prefix, marked.Load(), pages.Load(), err)
			}
		}
	})
}

func TestScanGoesOnWhenARangeVersionChanges(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		h := livetest.Open(t, 2, router.Config{})
		for i := range 100 {
			h.Put(t, fmt.Sprint("key", i), string(make([]byte, 4000)))
		}
		var pages atomic.Int32
		h.Play(func(_ ident.StoreID, _ *kvpb.Request, _ func() *kvpb.Response) (*kvpb.Response, bool) {
			if pages.Add(1) == 3 {
				h.Reshape(1, 1, 2)
				h.Publish()
			}
			return nil, false
		})
		got, err := h.Scan(t, &kvpb.ScanRequest{})
		if err != nil || len(got) != 100 {
			t.Fatalf("%d records, %v", len(got), err)
		}
	})
}

// An invalid page from a store never reaches the client.
func TestScanVerifiesPages(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		h := livetest.Open(t, 1, router.Config{})
		record := func(key string) *kvpb.Record { return &kvpb.Record{Key: []byte(key)} }
		for name, p := range map[string]*kvpb.ScanPageResponse{
			"out of order":      {Records: []*kvpb.Record{record("b"), record("a")}},
			"twice":             {Records: []*kvpb.Record{record("b"), record("b")}},
			"behind the end":    {Records: []*kvpb.Record{record("z")}},
			"before the start":  {Records: []*kvpb.Record{record("A")}},
			"empty, with more":  {More: true},
			"not a page at all": nil,
		} {
			h.Play(func(ident.StoreID, *kvpb.Request, func() *kvpb.Response) (*kvpb.Response, bool) {
				if p == nil {
					return &kvpb.Response{Answer: &kvpb.Response_Put{Put: &kvpb.PutResponse{}}}, true
				}
				return &kvpb.Response{Answer: &kvpb.Response_ScanPage{ScanPage: p}}, true
			})
			ctx := livetest.Within(t, 300*time.Millisecond)
			s, err := h.KV.Scan(ctx, &kvpb.ScanRequest{Start: []byte("a"), End: []byte("m")})
			if err == nil {
				_, err = s.Recv()
			}
			if err == nil || errors.Is(err, io.EOF) {
				t.Errorf("a page that is %s passed", name)
			}
		}
	})
}

func TestScansAreBounded(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		h := livetest.Open(t, 1, router.Config{MaxScans: 1})
		release := make(chan struct{})
		arrived := make(chan struct{}, 4)
		h.Play(func(ident.StoreID, *kvpb.Request, func() *kvpb.Response) (*kvpb.Response, bool) {
			arrived <- struct{}{}
			<-release
			return nil, false
		})
		first := make(chan error, 1)
		go func() {
			_, err := h.Scan(t, &kvpb.ScanRequest{})
			first <- err
		}()
		<-arrived
		if _, err := h.Scan(t, &kvpb.ScanRequest{}); livetest.ReasonOf(t, err) != kvpb.Reason_REASON_BUSY {
			t.Error(err)
		}
		close(release)
		if err := <-first; err != nil {
			t.Error(err)
		}
	})
}

// Each shard is asked for its share of a page, not for a whole page. If keys of one tag exceed
// the share, the page size doubles.
func TestAPageReadsLittleMoreThanItReturns(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		const shards, keys = 16, 3000
		h := livetest.Open(t, shards, router.Config{})
		var rows, asked atomic.Int64
		h.Play(func(_ ident.StoreID, r *kvpb.Request, apply func() *kvpb.Response) (*kvpb.Response, bool) {
			if r.GetScanPage() == nil {
				return nil, false
			}
			answer := apply()
			asked.Add(1)
			rows.Add(int64(len(answer.GetScanPage().Records)))
			return answer, true
		})
		h.PutMany(t, "spread/", keys, "")
		h.PutMany(t, "together/{tag}", keys, "")
		for _, test := range []struct {
			prefix     string
			limit      int
			read, asks float64 // at most, for each record returned and for each page
		}{
			{"spread/", 10, 5, 1.5 * shards},
			{"spread/", 100, 2.5, 1.5 * shards},
			{"spread/", 1000, 1.5, 1.5 * shards},
			{"together/", 1000, 2.5, shards + 8},
		} {
			rows.Store(0)
			asked.Store(0)
			returned, pages := 0, 0
			r := &kvpb.ScanRequest{Start: []byte(test.prefix), End: []byte(test.prefix + "~"), Limit: uint64(test.limit), KeysOnly: true}
			for returned < keys && pages < 50 {
				got, err := h.Scan(t, r)
				if err != nil {
					t.Fatal(err)
				}
				returned, pages = returned+len(got), pages+1
				r.Start = append(got[len(got)-1].Key, 0)
			}
			read, asks := float64(rows.Load())/float64(returned), float64(asked.Load())/float64(pages)
			t.Logf("%s by %d: %.1f keys read for each returned, %.1f requests for each page", test.prefix, test.limit, read, asks)
			if read > test.read || asks > test.asks {
				t.Errorf("%s by %d: more than %.1f and %.1f", test.prefix, test.limit, test.read, test.asks)
			}
		}
	})
}

// A slow reader must not block other scans. It resumes after its last record.
func TestUnreadScanLosesItsSlot(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		h := livetest.Open(t, 4, router.Config{MaxScans: 1, ScanSendTimeout: 50 * time.Millisecond})
		const records = 6
		for i := range records {
			h.Put(t, fmt.Sprint(i), strings.Repeat("v", 1<<20)) // together more than lies on the way
		}
		kv := h.Client(t, client.Options{})
		var got []string
		for record, err := range kv.Scan(livetest.Within(t, 20*time.Second), client.Range{}) {
			if err != nil {
				t.Fatal(err)
			}
			if got = append(got, string(record.Key)); len(got) > 1 {
				continue
			}
			waittest.Until(t, "another one scans", func() bool {
				_, err := h.Scan(t, &kvpb.ScanRequest{Limit: 1})
				return err == nil
			})
		}
		if strings.Join(got, "") != "012345" {
			t.Errorf("it read %q", got)
		}
	})
}
