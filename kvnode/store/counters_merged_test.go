package store

import (
	"fmt"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/keys"
)

const spreadPrefix = "__ns:wide__:"

func mergedCountersCall(prefixes []string, others ...uint64) *kvpb.Request {
	call := countersCall(prefixes...)
	call.GetCounters().Others = mergedCall(&kvpb.ScanPageRequest{}, others...).GetScanPage().Others
	return call
}

// describeSums lists the keys of each namespace, and the shards that are left out.
func describeSums(t *testing.T, r *kvpb.Response) string {
	got := r.GetCounters()
	if !got.GetMerged() {
		return r.String()
	}
	var sums []uint64
	for _, record := range got.Counters {
		counters, err := keys.ParseCounters(record)
		if err != nil {
			t.Fatal(err)
		}
		sums = append(sums, counters.Total().Keys)
	}
	return fmt.Sprint(sums, " without ", got.LeftOut)
}

func TestMergedCountersAreTheSumsOverTheShardsThatCanAnswer(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		x := newScanRig(t)
		x.pass(time.Second)
		for shard := range 3 {
			for _, name := range []string{"a", "b", "c", "wide"} {
				x.put(shard+1, "__ns:"+name+"__:0:k", 1)
			}
		}
		x.put(2, spreadPrefix+"1:k", 1)
		x.settle()
		want := func(want string, others ...uint64) {
			t.Helper()
			call := mergedCountersCall([]string{spreadPrefix, "__ns:none__:", "__ns:a__:", "__ns:z__:", spreadPrefix}, others...)
			if got := describeSums(t, x.must(call)); got != want {
				t.Errorf("with %v: got %q, want %q", others, got, want)
			}
		}
		want("[4 0 3 0 4] without [9]", 2, 3, 9)
		want("[1 0 1 0 1] without []")
		x.prepare(1, spreadPrefix+"0:locked")
		want("[3 0 2 0 3] without [1]", 2, 3)
	})
}

func TestMergedCountersKeepACacheTracked(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		x := newScanRig(t)
		call := mergedCountersCall([]string{shopPrefix, spreadPrefix}, 2)
		call.GetCounters().Caches = []uint32{2}
		x.wantRefusal(x.send(call), kvpb.Reason_REASON_INVALID_ARGUMENT, "caches")
		call.GetCounters().Caches = []uint32{1}
		x.must(call)
		tracked := x.recency.current.Load()
		if tracked == nil || len(tracked.prefixes) != 1 || x.workers[0].replicas[2].eviction.sweeps[spreadPrefix] == nil {
			t.Errorf("the store tracks %v", tracked)
		}
	})
}

func TestMergedCountersWakeNoGroupAndNeedAMajority(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		c, leader := withOneLeader(t, func(c *cluster) {
		})
		count := func(id ident.StoreID) (led []uint64, got *kvpb.CountersResponse) {
			if led = c.ledBy(id); len(led) == 0 {
				return nil, nil
			}
			return led, c.call(id, led[0], mergedCountersCall([]string{spreadPrefix}, led[1:]...)).GetCounters()
		}
		c.eventually("a store counts all its shards while they are quiesced", func() bool {
			leader = leader%3 + 1
			_, got := count(leader)
			return got.GetMerged() && len(got.LeftOut) == 0 && c.stores[leader].quiescedCount.Load() == 4
		})
		c.isolate(leader)
		if led, got := count(leader); got != nil && len(got.LeftOut) != len(led) {
			t.Errorf("the isolated leader of %v answers %v", led, got)
		}
	})
}
