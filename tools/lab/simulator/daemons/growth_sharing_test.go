package daemons

import (
	"context"
	"fmt"
	"maps"
	"math"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

// Each store has as many replicas as workers, so a choice by chance would leave a third of the workers idle.
func checkStoresUseTheirWorkers(t *testing.T) {
	l := layout{stores: 6, shards: 32, workers: 16}
	s := startScene(t, l, 0)
	for i, store := range s.stores {
		replicas, used := 0, 0
		for _, n := range s.metric(store, "miruvor_store_worker_replicas") {
			replicas, used = replicas+n, used+min(n, 1)
		}
		if float64(used) < 0.8*float64(min(l.workers, replicas)) {
			t.Errorf("store %d runs %d replicas on %d of its %d workers", i, replicas, used, l.workers)
		}
	}
}

func checkManyStoresRebuildADeadOne(t *testing.T) {
	l := layout{stores: 12, shards: 144}
	s := startScene(t, l, 0)
	s.must(s.miructl(t.Context(), "config set store.down-after 30s"))
	s.wire.takeSnapshots()
	s.kill(s.stores[:1])
	time.Sleep(35 * time.Second) // in virtual time
	s.awaitRest()
	sent := slices.Sorted(maps.Values(s.wire.takeSnapshots()))
	total := 0
	for _, n := range sent {
		total += n
	}
	if lost := 3 * l.shards / l.stores; total < lost*3/4 {
		t.Fatalf("the stores sent %d snapshots for about %d lost replicas", total, lost)
	}
	if *showGrowth {
		t.Logf("snapshots by sender: %v", sent)
	}
	if even := float64(total) / float64(l.stores-1); float64(slices.Max(sent)) > 1.75*even {
		t.Errorf("the survivors sent %v snapshots, where an even share is %.1f", sent, even)
	}
}

// The network has its latency here, so that the watches arrive while the first of them waits for the stores.
func checkWatchesStartTogether(t *testing.T) {
	s := startScene(t, layout{stores: 3, shards: baseSizes[shards]}, 0)
	s.listenEverywhere(spreadTenant)
	synctest.Wait()
	s.site.network.latency = latency
	start := func(watches int) int {
		least := math.MaxInt
		for range maxAttempts {
			time.Sleep(10 * pollPause) // in virtual time
			ctx, cancel := context.WithCancel(t.Context())
			spent, _ := s.spend(func() {
				var started sync.WaitGroup
				for i := range watches {
					started.Go(func() {
						if _, err := s.callGRPC(ctx, spreadTenant, "KV/Watch", fmt.Sprintf(`prefix:"%d/"`, i)); err != nil {
							t.Error(err)
						}
					})
				}
				started.Wait()
			})
			cancel()
			least = min(least, spent[requests])
		}
		return least
	}
	if one, hundred := start(1), start(100); hundred > 3*one {
		t.Errorf("one watch takes %d requests and responses to start, and a hundred take %d", one, hundred)
	}
}
