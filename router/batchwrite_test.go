package router_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router"
	"github.com/miruvor/miruvor/router/routertest"
)

func putOf(key, value string) *kvpb.Write {
	return &kvpb.Write{Is: &kvpb.Write_Put{Put: &kvpb.PutRequest{Key: []byte(key), Value: []byte(value)}}}
}

// Results are returned in request order.
func TestABatchIsOneCommandPerShard(t *testing.T) {
	h := open(t, 4, router.Config{})
	batch, commands := &kvpb.BatchWriteRequest{}, map[uint64]int{}
	for i := range 100 {
		batch.Writes = append(batch.Writes, putOf(fmt.Sprint("k", i), "first"))
	}
	batch.Writes = append(batch.Writes, putOf("k7", "last"), &kvpb.Write{
		Is: &kvpb.Write_Delete{Delete: &kvpb.DeleteRequest{Key: []byte("k8")}},
	})
	asked := make(chan uint64, 100)
	h.Play(func(_ ident.StoreID, r *kvpb.Request, _ func() *kvpb.Response) (*kvpb.Response, bool) {
		if r.GetBatchWrite() != nil {
			asked <- r.Target.Shard
		}
		return nil, false
	})
	got, err := h.kv.BatchWrite(within(t, 10*time.Second), batch)
	if err != nil || !got.Applied || len(got.Answers) != 102 {
		t.Fatal(got, err)
	}
	for len(asked) > 0 {
		commands[<-asked]++
	}
	for shard, n := range commands {
		if n != 1 {
			t.Errorf("shard %d was asked %d times", shard, n)
		}
	}
	if len(commands) != 4 || !got.Answers[101].GetDelete().Existed || got.Answers[100].GetPut().Version != 2 {
		t.Errorf("%d shards; answers %v", len(commands), got.Answers[100:])
	}
}

func TestAnAtomicBatchNeedsOneShard(t *testing.T) {
	h := open(t, 4, router.Config{})
	ctx := within(t, 10*time.Second)
	apart := &kvpb.BatchWriteRequest{Atomic: true, Writes: []*kvpb.Write{putOf("a", "1"), putOf("b", "1"), putOf("c", "1"), putOf("d", "1"), putOf("e", "1")}}
	if _, err := h.kv.BatchWrite(ctx, apart); reasonOf(t, err) != kvpb.Reason_REASON_CROSS_SHARD || h.Applied("a")+h.Applied("b") != 0 {
		t.Fatal(err)
	}
	absent := &kvpb.Condition{Is: &kvpb.Condition_Absent{Absent: true}}
	for i, want := range []bool{true, false} {
		together := &kvpb.BatchWriteRequest{Atomic: true, Writes: []*kvpb.Write{putOf("{t}a", "1"), putOf("{t}b", "1")}}
		together.Writes[1].GetPut().Condition = absent
		if got, err := h.kv.BatchWrite(ctx, together); err != nil || got.Applied != want {
			t.Fatal(i, got, err)
		}
	}
	if h.Applied("{t}a") != 1 {
		t.Errorf("the first key was written %d times", h.Applied("{t}a"))
	}
}

func TestABatchFailsPerShard(t *testing.T) {
	h := open(t, 4, router.Config{})
	broken := h.ShardOf("a")
	h.Play(func(_ ident.StoreID, r *kvpb.Request, _ func() *kvpb.Response) (*kvpb.Response, bool) {
		if ident.ShardID(r.Target.Shard) != broken {
			return nil, false
		}
		return routertest.Refuse(kvpb.Detail(kvpb.Reason_REASON_LEADERSHIP_LOST, "in flight")), true
	})
	batch := &kvpb.BatchWriteRequest{}
	for c := 'a'; c < 'k'; c++ {
		batch.Writes = append(batch.Writes, putOf(string(c), "1"))
	}
	var got *kvpb.BatchWriteResponse
	err := inTime(t, func() (err error) {
		got, err = h.kv.BatchWrite(within(t, time.Second), batch)
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	for i, w := range batch.Writes {
		failed := got.Answers[i].GetError().GetReason() == kvpb.Reason_REASON_LEADERSHIP_LOST
		if failed != (h.ShardOf(string(w.GetPut().Key)) == broken) {
			t.Errorf("%q: %v", w.GetPut().Key, got.Answers[i])
		}
	}
}

// A range deletion resumes at any step on any router, and deletes nothing outside the range.
func TestDeleteRangeCanBeResumed(t *testing.T) {
	h := open(t, 4, router.Config{})
	for i := range 3000 {
		h.put(t, fmt.Sprintf("k%04d", i), "v")
	}
	h.put(t, "other", "v")
	ask := &kvpb.DeleteRangeRequest{Prefix: []byte("k")}
	total, calls := uint64(0), 0
	for done := false; !done; calls++ {
		stream, err := h.kv.DeleteRange(within(t, 10*time.Second), ask)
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
	left, err := h.scan(t, &kvpb.ScanRequest{})
	if err != nil || len(left) != 1 || string(left[0].Key) != "other" {
		t.Fatalf("%d keys are left, %v", len(left), err)
	}
	ask.Prefix, ask.PageToken = []byte("o"), []byte{1, 2, 3, 4, 5, 6, 7, 8, 9}
	stream, err := h.kv.DeleteRange(within(t, 10*time.Second), ask)
	if err == nil {
		_, err = stream.Recv()
	}
	if reasonOf(t, err) != kvpb.Reason_REASON_INVALID_ARGUMENT {
		t.Fatalf("an invalid token: %v", err)
	}
}

func TestBatchesHaveTheirOwnMetrics(t *testing.T) {
	h := open(t, 1, router.Config{})
	write := &kvpb.Write{Is: &kvpb.Write_Put{Put: &kvpb.PutRequest{Key: []byte("k")}}}
	if _, err := h.kv.BatchWrite(within(t, 10*time.Second), &kvpb.BatchWriteRequest{Writes: []*kvpb.Write{write}}); err != nil {
		t.Fatal(err)
	}
	if _, body := page(t, h, "/metrics"); !strings.Contains(body, `miruvor_router_requests_total{call="batch_write",outcome="ok"} 1`) {
		t.Error("the metrics do not know the batch")
	}
}

// A step is retried after its connection breaks. The first attempt may still arrive and must
// not delete newer writes.
func TestALateDeleteRangeStepDeletesNothing(t *testing.T) {
	h := open(t, 1, router.Config{})
	h.put(t, "k", "old")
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
	stream, err := h.kv.DeleteRange(within(t, 10*time.Second), &kvpb.DeleteRangeRequest{Prefix: []byte("k")})
	for err == nil {
		_, err = stream.Recv()
	}
	if !errors.Is(err, io.EOF) {
		t.Fatal(err)
	}
	h.put(t, "k", "new")
	(<-arrives)()
	if got := h.get(t, "k"); got != "new" {
		t.Fatalf("read %q, written was %q", got, "new")
	}
}

// After a client fails over from an unresponsive router, that router's late steps must not
// delete newer writes.
func TestAnAbandonedDeleteRangeCallDeletesNothing(t *testing.T) {
	h := open(t, 1, router.Config{})
	h.put(t, "k", "old")
	arrives := make(chan func() *kvpb.Response, 1)
	h.Play(func(_ ident.StoreID, r *kvpb.Request, apply func() *kvpb.Response) (*kvpb.Response, bool) {
		if r.GetDeletePage() == nil || r.Session.Sequence>>32 != 1 {
			return nil, false
		}
		arrives <- apply
		return nil, true
	})
	deletion := func(ctx context.Context, call uint64) error {
		stream, err := h.kv.DeleteRange(ctx, &kvpb.DeleteRangeRequest{Prefix: []byte("k"), Session: &kvpb.Session{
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
	if err := deletion(within(t, 10*time.Second), 2); !errors.Is(err, io.EOF) {
		t.Fatal(err)
	}
	h.put(t, "k", "new")
	late()
	if got := h.get(t, "k"); got != "new" {
		t.Fatalf("read %q, written was %q", got, "new")
	}
	if err := deletion(within(t, 10*time.Second), 1<<32); reasonOf(t, err) != kvpb.Reason_REASON_INVALID_ARGUMENT {
		t.Errorf("a sequence that has no room for steps: %v", err)
	}
}

// Pages of one record add up to a full scan, in both directions.
func TestPagesResumeFromTheirToken(t *testing.T) {
	h := open(t, 4, router.Config{})
	for i := range 30 {
		h.put(t, fmt.Sprintf("k%02d", i), "v")
	}
	for _, reverse := range []bool{false, true} {
		all, err := h.scan(t, &kvpb.ScanRequest{Prefix: []byte("k"), Reverse: reverse})
		if err != nil || len(all) != 30 {
			t.Fatal(len(all), err)
		}
		page := &kvpb.ScanRequest{Prefix: []byte("k"), Reverse: reverse, Limit: 1}
		for i := 0; ; i++ {
			stream, err := h.kv.Scan(within(t, 10*time.Second), page)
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
		if _, err := h.scan(t, page); len(page.PageToken) > 0 && reasonOf(t, err) != kvpb.Reason_REASON_INVALID_ARGUMENT {
			t.Fatalf("a token of the other direction: %v", err)
		}
	}
}

// A stale read goes to any replica, and to the leader if that one is too old.
func TestStaleReadsAreSpread(t *testing.T) {
	h := open(t, 1, router.Config{})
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
}

// A stale read finds the leader even with outdated routes: only the leader serves an idle
// shard.
func TestStaleReadsFindTheLeader(t *testing.T) {
	for name, happens := range map[string]func(h *fixture){
		"a store is down": func(h *fixture) { h.Stores[2].Kill() },
		"another leads":   func(h *fixture) { h.Lead(1, 3) },
	} {
		t.Run(name, func(t *testing.T) {
			h := open(t, 1, router.Config{})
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
	}
}
