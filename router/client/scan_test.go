package client_test

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/router/client"
)

// When a router fails, a scan resumes after its last key, in both directions, within its limit
// and without duplicates.
func TestScanResumes(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		d := newData()
		for i := range 100 {
			d.Put(fmt.Sprintf("k%02d", i), "v")
		}
		d.Put("x", "outside")
		f := start(t, d)
		c := open(t, client.Options{}, f)
		for _, r := range []client.Range{
			{Prefix: []byte("k")}, {Prefix: []byte("k"), Reverse: true}, {Start: []byte("k10"), End: []byte("k90"), Limit: 60},
		} {
			f.mu.Lock()
			f.scanned = 37
			f.mu.Unlock()
			seen := map[string]bool{}
			for record, err := range c.Scan(context.Background(), r) {
				if err != nil {
					t.Fatal(err)
				}
				if seen[string(record.Key)] || record.Key[0] != 'k' {
					t.Fatalf("%q came twice or is outside", record.Key)
				}
				seen[string(record.Key)] = true
				clear(record.Key) // it is ours
			}
			if want := map[bool]int{true: 100, false: 60}[r.Limit == 0]; len(seen) != want {
				t.Errorf("%d records, want %d", len(seen), want)
			}
		}
	})
}

// An unresponsive router's kernel still accepts data. Scans and range deletions must fail over
// before they time out.
func TestScanFailsOverFromUnresponsiveRouter(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		d := newData()
		d.Put("k", "v")
		first, second := start(t, d), start(t, d)
		c := open(t, client.Options{}, first, second)
		first.stop(t)
		for range 2 { // one of them begins there
			seen := 0
			for _, err := range c.Scan(t.Context(), client.Range{}) {
				if err != nil {
					t.Fatal(err)
				}
				seen++
			}
			if seen != 1 {
				t.Errorf("%d records, want 1", seen)
			}
		}
	})
}

// Each call resumes after the previous one and tells the stores that it supersedes it.
func TestDeleteRangeResumes(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		f := start(t, newData())
		c := open(t, client.Options{}, f)
		if deleted, err := c.DeletePrefix(t.Context(), []byte("k"), nil); deleted != 3 || err != nil {
			t.Fatal(deleted, err)
		}
		first := f.deletions[0].Session
		for i, r := range f.deletions {
			if s := r.Session; s.Client != first.Client || s.Client == 0 || s.Sequence != uint64(i+1) || len(r.PageToken) != min(i, 1) {
				t.Errorf("call %d: %v", i+1, r)
			}
		}
	})
}

// It may already have deleted keys.
func TestACancelledDeleteRangeIsNotRefused(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		f := start(t, newData())
		c := open(t, client.Options{}, f)
		f.stop(t)
		ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
		defer cancel()
		for _, want := range []error{client.ErrUnknown, client.ErrRefused} { // the second is not sent
			if _, err := c.DeleteFrom(ctx, []byte{0}, nil); !errors.Is(err, want) || !errors.Is(err, context.DeadlineExceeded) {
				t.Errorf("%v, want %v", err, want)
			}
		}
	})
}

func TestScanEndsWithItsLoop(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		d := newData()
		for i := range 1000 {
			d.Put(fmt.Sprint(i), "v")
		}
		c := open(t, client.Options{}, start(t, d))
		for range c.Scan(context.Background(), client.Range{}) {
			break // goleak sees whether anything stays behind
		}
	})
}
