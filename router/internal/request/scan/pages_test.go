package scan_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router"
	"github.com/miruvor/miruvor/router/routertest/livetest"
)

// Pages of any size return every unchanged key once and in order, during writes, range
// deletions and leader changes.
func TestPagesMissNoStableKey(t *testing.T) {
	h := livetest.Open(t, 5, router.Config{ScanWindowBytes: 1})
	model := fill(t, h)
	trouble(h)
	swept, stop := sweepPassing(t, h)
	defer stop()
	met := 0
	rapid.Check(t, func(rt *rapid.T) {
		r := anyScan(rt)
		var got []*kvpb.Record
		before := swept.Load()
		for more := true; more; more = len(r.PageToken) > 0 {
			r.Limit = rapid.SampledFrom([]uint64{30, 100, 0}).Draw(rt, "limit")
			page, next, err := h.ScanPage(t, r)
			if err != nil || (r.Limit > 0 && len(page) > int(r.Limit)) {
				rt.Fatalf("a page of %d has %d records, %v", r.Limit, len(page), err)
			}
			got, r.PageToken = append(got, page...), next
		}
		if swept.Load() > before {
			met++
		}
		inOrder(rt, got, r.Reverse)
		r.Limit = 0
		compare(rt, slices.DeleteFunc(got, isPassing), expected(model, r))
	})
	if met == 0 {
		t.Error("no range was deleted during any scan: the test says nothing")
	}
}

// sweepPassing fills ranges between the keys that stay and deletes them again, and
// counts them.
func sweepPassing(t *testing.T, h *livetest.Fixture) (swept *atomic.Int64, stop func()) {
	ctx, cancel := context.WithCancel(t.Context())
	swept = new(atomic.Int64)
	sweep := func(prefix string) error {
		batch := &kvpb.BatchWriteRequest{}
		for i := range 50 {
			batch.Writes = append(batch.Writes, livetest.PutOf(fmt.Sprintf("%s%d%s", prefix, i, passing), "v"))
		}
		if _, err := h.KV.BatchWrite(ctx, batch); err != nil {
			return err
		}
		s, err := h.KV.DeleteRange(ctx, &kvpb.DeleteRangeRequest{Prefix: []byte(prefix)})
		for err == nil {
			_, err = s.Recv()
		}
		if errors.Is(err, io.EOF) {
			return nil
		}
		return err
	}
	var sweeper sync.WaitGroup
	sweeper.Go(func() {
		for i := 0; ctx.Err() == nil; i++ {
			// Such as those between a299 and a302.
			if err := sweep(fmt.Sprintf("%c%03d~", 'a'+i%3, i*7%600)); err != nil && ctx.Err() == nil {
				t.Error(err)
				return
			}
			swept.Add(1)
		}
	})
	return swept, func() { cancel(); sweeper.Wait() }
}

// Pages of one record add up to a full scan, in both directions.
func TestPagesResumeFromTheirToken(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		h := livetest.Open(t, 4, router.Config{})
		for i := range 30 {
			h.Put(t, fmt.Sprintf("k%02d", i), "v")
		}
		for _, reverse := range []bool{false, true} {
			all, err := h.Scan(t, &kvpb.ScanRequest{Prefix: []byte("k"), Reverse: reverse})
			if err != nil || len(all) != 30 {
				t.Fatal(len(all), err)
			}
			page := &kvpb.ScanRequest{Prefix: []byte("k"), Reverse: reverse, Limit: 1}
			for i := 0; ; i++ {
				stream, err := h.KV.Scan(livetest.Within(t, 10*time.Second), page)
				if err != nil {
					t.Fatal(err)
				}
				m, err := stream.Recv()
				if errors.Is(err, io.EOF) {
					if i < 30 {
						t.Fatalf("the pages end after %d records", i)
					}
					break
				}
				if err != nil || i >= 30 || string(m.Records[0].Key) != string(all[i].Key) {
					t.Fatalf("page %d: %v %v", i, m, err)
				}
				if page.PageToken = m.NextPageToken; len(page.PageToken) == 0 {
					if i != 29 {
						t.Fatalf("no token behind record %d", i)
					}
					break
				}
			}
			page.Reverse = !reverse
			if _, err := h.Scan(t, page); len(page.PageToken) > 0 && livetest.ReasonOf(t, err) != kvpb.Reason_REASON_INVALID_ARGUMENT {
				t.Fatalf("a token of the other direction: %v", err)
			}
		}
	})
}
