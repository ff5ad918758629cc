package etcd

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/miruvor/miruvor/internal/threshold"
	"github.com/miruvor/miruvor/proto/kvpb"
)

// slowSteps fills the prefixes, and makes each further write take a fifth of the default timeout. The result returns the most
// writes that have been in flight at once.
func slowSteps(f *fixture, prefixes ...string) (mostInFlight func() int) {
	for _, prefix := range prefixes {
		for i := range 60 {
			f.put(fmt.Sprint(prefix, i), "v")
		}
	}
	f.server.config.Calls.DefaultTimeout = 5 * time.Second
	var mu sync.Mutex
	inFlight, most := 0, 0
	add := func(n int) int {
		mu.Lock()
		defer mu.Unlock()
		inFlight += n
		most = max(most, inFlight)
		return most
	}
	f.shard.intercept(func(r *kvpb.Request, apply func() *kvpb.Response) *kvpb.Response {
		if r.GetFetch() == nil && r.GetScanPage() == nil {
			add(1)
			defer add(-1)
			time.Sleep(time.Second) // in virtual time
		}
		return apply()
	})
	return func() int { return add(0) }
}

func deletionOf(prefix string) *pb.DeleteRangeRequest {
	return &pb.DeleteRangeRequest{Key: []byte(prefix), RangeEnd: []byte(prefix + "~"), PrevKv: true}
}

func TestCallsOutlastTheDefaultTimeoutWhileDividedWorkAdvances(t *testing.T) {
	t.Cleanup(threshold.UseTiny())
	inBubble(t, Config{}, func(t *testing.T, f *fixture) {
		mostInFlight := slowSteps(f, "a", "b")
		var callers sync.WaitGroup
		for _, prefix := range []string{"a", "b"} {
			callers.Go(func() {
				if got, err := f.kv.DeleteRange(f.ctx, deletionOf(prefix)); err != nil || len(got.PrevKvs) != 60 {
					t.Errorf("the deletion of %q gets %d keys and %v", prefix, len(got.GetPrevKvs()), err)
				}
			})
		}
		callers.Wait()
		if most := mostInFlight(); most < stepsInFlight {
			t.Errorf("at most %d steps were in flight", most)
		}
	})
}

func TestProgressDoesNotExtendAClientsDeadline(t *testing.T) {
	t.Cleanup(threshold.UseTiny())
	inBubble(t, Config{}, func(t *testing.T, f *fixture) {
		slowSteps(f, "a")
		ctx, cancel := context.WithTimeout(f.ctx, 7*time.Second)
		defer cancel()
		if _, err := f.kv.DeleteRange(ctx, deletionOf("a")); err == nil {
			t.Error("the deletion has outlasted its deadline")
		}
	})
}

func TestAWriteTimesOutBehindDividedWorkThatHasStopped(t *testing.T) {
	t.Cleanup(threshold.UseTiny())
	inBubble(t, Config{}, func(t *testing.T, f *fixture) {
		slowSteps(f, "a")
		ctx, cancel := context.WithTimeout(f.ctx, 1500*time.Millisecond)
		defer cancel()
		_, _ = f.kv.DeleteRange(ctx, deletionOf("a")) // The shard's clock stands, so no timer takes over.
		began := time.Now()
		if _, err := f.kv.Put(f.ctx, &pb.PutRequest{Key: []byte("k")}); err == nil || time.Since(began) > 6*time.Second {
			t.Errorf("after %v the put gets %v", time.Since(began), err)
		}
	})
}
