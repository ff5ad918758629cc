package scan_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/router"
	"github.com/miruvor/miruvor/router/internal/request/scan"
	"github.com/miruvor/miruvor/router/routertest/livetest"
	"github.com/miruvor/miruvor/router/routing/routes"
	"github.com/miruvor/miruvor/shard/partition"
)

func TestARangeDeletionWithATokenOfAnotherClusterLeavesNoKeys(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		for _, foreign := range []bool{false, true} {
			h := livetest.Open(t, 4, router.Config{})
			for i := range 40 {
				h.Put(t, fmt.Sprint("k", i), "v")
			}
			ask := &kvpb.DeleteRangeRequest{Prefix: []byte("k")}
			ask.PageToken = tokenInLastQuarter(ask, 7, "k5")
			if foreign {
				ask.PageToken = tokenInLastQuarter(ask, 8, "k5")
			}
			stream, err := h.KV.DeleteRange(t.Context(), ask)
			for err == nil {
				_, err = stream.Recv()
			}
			if !errors.Is(err, io.EOF) {
				t.Fatal(err)
			}
			// The cluster's own token skips the keys that it says are done.
			if left, err := h.Scan(t, &kvpb.ScanRequest{}); err != nil || foreign != (len(left) == 0) {
				t.Errorf("foreign token %v: %d keys are left, %v", foreign, len(left), err)
			}
		}
	})
}

// A range deletion resumes at any step on any router, and deletes nothing outside the range.
func TestDeleteRangeCanBeResumed(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		h := livetest.Open(t, 4, router.Config{})
		h.PutMany(t, "k", 3000, "v")
		h.Put(t, "other", "v")
		ask := &kvpb.DeleteRangeRequest{Prefix: []byte("k")}
		total, calls := uint64(0), 0
		for done := false; !done; calls++ {
			stream, err := h.KV.DeleteRange(livetest.Within(t, 10*time.Second), ask)
			if err != nil {
				t.Fatal(err)
			}
			progress, err := stream.Recv() // and the rest is left to another call
			if err != nil {
				t.Fatal(err)
			}
			total, ask.PageToken = total+progress.Deleted, progress.NextPageToken
			done = len(progress.NextPageToken) == 0
			for err == nil && !done {
				var more *kvpb.DeleteRangeResponse
				if more, err = stream.Recv(); err == nil && len(more.NextPageToken) == 0 {
					done = true
				}
			}
			if err != nil && !errors.Is(err, io.EOF) {
				t.Fatal(err)
			}
		}
		left, err := h.Scan(t, &kvpb.ScanRequest{})
		if err != nil || len(left) != 1 || string(left[0].Key) != "other" {
			t.Fatalf("%d keys are left, %v", len(left), err)
		}
		ask.Prefix, ask.PageToken = []byte("o"), []byte{1, 2, 3, 4, 5, 6, 7, 8, 9}
		stream, err := h.KV.DeleteRange(livetest.Within(t, 10*time.Second), ask)
		if err == nil {
			_, err = stream.Recv()
		}
		if livetest.ReasonOf(t, err) != kvpb.Reason_REASON_INVALID_ARGUMENT {
			t.Fatalf("an invalid token: %v", err)
		}
	})
}

// A step is retried after its connection breaks. The first attempt may still arrive and must
// not delete newer writes.
func TestALateDeleteRangeStepDeletesNothing(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		h := livetest.Open(t, 1, router.Config{})
		h.Put(t, "k", "old")
		arrives := make(chan func() *kvpb.Response, 1)
		h.Play(func(store ident.StoreID, r *kvpb.Request, apply func() *kvpb.Response) (*kvpb.Response, bool) {
			if store != 1 || r.GetDeletePage() == nil {
				return nil, false
			}
			arrives <- apply
			h.Lead(1, 2)
			go h.Stores[0].Kill()
			return nil, true
		})
		stream, err := h.KV.DeleteRange(livetest.Within(t, 10*time.Second), &kvpb.DeleteRangeRequest{Prefix: []byte("k")})
		for err == nil {
			_, err = stream.Recv()
		}
		if !errors.Is(err, io.EOF) {
			t.Fatal(err)
		}
		h.Put(t, "k", "new")
		(<-arrives)()
		if got := h.Get(t, "k"); got != "new" {
			t.Fatalf("read %q, written was %q", got, "new")
		}
	})
}

// After a client fails over from an unresponsive router, that router's late steps must not
// delete newer writes.
func TestAnAbandonedDeleteRangeCallDeletesNothing(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		h := livetest.Open(t, 1, router.Config{})
		h.Put(t, "k", "old")
		arrives := make(chan func() *kvpb.Response, 1)
		h.Play(func(_ ident.StoreID, r *kvpb.Request, apply func() *kvpb.Response) (*kvpb.Response, bool) {
			if r.GetDeletePage() == nil || r.Session.Sequence>>32 != 1 {
				return nil, false
			}
			arrives <- apply
			return nil, true
		})
		deletion := func(ctx context.Context, call uint64) error {
			stream, err := h.KV.DeleteRange(ctx, &kvpb.DeleteRangeRequest{Prefix: []byte("k"), Session: &kvpb.Session{
				Client: 7, Sequence: call, FirstSentMs: uint64(time.Now().UnixMilli()),
			}})
			for err == nil {
				_, err = stream.Recv()
			}
			return err
		}
		left, leave := context.WithCancel(t.Context())
		ended := make(chan error, 1)
		go func() { ended <- deletion(left, 1) }()
		late := <-arrives
		leave()
		<-ended
		if err := deletion(livetest.Within(t, 10*time.Second), 2); !errors.Is(err, io.EOF) {
			t.Fatal(err)
		}
		h.Put(t, "k", "new")
		late()
		if got := h.Get(t, "k"); got != "new" {
			t.Fatalf("read %q, written was %q", got, "new")
		}
		if err := deletion(livetest.Within(t, 10*time.Second), 1<<32); livetest.ReasonOf(t, err) != kvpb.Reason_REASON_INVALID_ARGUMENT {
			t.Errorf("a sequence that has no room for steps: %v", err)
		}
	})
}

// tokenInLastQuarter is the token that a cluster of four shards issues in the last one.
func tokenInLastQuarter(r *kvpb.DeleteRangeRequest, cluster ident.ClusterID, key string) []byte {
	return scan.ResumeToken(r, cluster, &routes.Route{Epoch: &metapb.Epoch{Version: 1}, Range: partition.Range{First: 3 << 30, Last: math.MaxUint32}}, []byte(key))
}
