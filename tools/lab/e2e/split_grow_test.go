package e2e

import (
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/miruvor/miruvor/tools/internal/usage"
)

// One large shard is split into 16 under a verified load. No call fails, and no store exceeds its
// memory.
func TestOneShardGrowsToSixteenUnderLoad(t *testing.T) {
	const storeMemory = 1 << 30
	keys, err := strconv.Atoi(os.Getenv("E2E_GROW_KEYS"))
	if err != nil {
		t.Skip("takes minutes: make grow")
	}
	c := startCluster(t, 3, 1, fmt.Sprintf("--memory=%dMiB", storeMemory>>20))
	peaks := c.trackStoreMemory()
	flags := []string{"--mix=ycsb-a", fmt.Sprint("--keys=", keys), "--callers=64", "--rate=0", "--interval=1s"}
	load := c.beginVerifiedLoadWithin(time.Hour, append(flags, strings.Fields(os.Getenv("E2E_GROW_FLAGS"))...)...)
	began := time.Now()
	for range 4 {
		time.Sleep(10 * time.Second) // the plot shows the throughput at each number of shards
		for _, s := range c.shardList() {
			from := time.Since(began)
			c.split(s.ID, time.Hour)
			t.Logf("shard %d split from %.1f s to %.1f s", s.ID, from.Seconds(), time.Since(began).Seconds())
		}
	}
	time.Sleep(10 * time.Second) // likewise
	load.finish()
	c.awaitHealthy()
	if n := len(c.shardList()); n != 16 {
		t.Errorf("there are %d shards, want 16", n)
	}
	for i, peak := range peaks() {
		t.Logf("store %d: at most %d MiB, resident and on tmpfs", i+1, peak>>20)
		if peak > storeMemory {
			t.Errorf("store %d exceeded its memory", i+1)
		}
	}
}

// The longest write during a split shows how long the split paused writes.
func TestSplitsPauseWritesBriefly(t *testing.T) {
	if os.Getenv("E2E_GROW_KEYS") == "" {
		t.Skip("measures wall time: make grow")
	}
	for raftLog, limit := range map[string]time.Duration{"memory": 150 * time.Millisecond, "disk": 300 * time.Millisecond} {
		t.Run(raftLog, func(t *testing.T) {
			c := planWithLog(t, 3, raftLog)
			c.begin()
			var pauses []time.Duration
			for range 4 {
				for _, s := range c.shardList() {
					stop := c.startWriters()
					c.split(s.ID, time.Minute)
					pauses = append(pauses, quantile(stop(), 1))
				}
			}
			slices.Sort(pauses)
			t.Logf("the longest write of each of %d splits: median %v, 90th percentile %v, longest %v",
				len(pauses), quantile(pauses, 0.5), quantile(pauses, 0.9), quantile(pauses, 1))
			if quantile(pauses, 1) > limit {
				t.Errorf("a write took longer than %v", limit)
			}
		})
	}
}

// trackStoreMemory samples the stores' memory until stop, which returns the peak of each.
func (c *cluster) trackStoreMemory() (stop func() []int64) {
	peaks := make([]int64, len(c.stores))
	done := make(chan struct{})
	var sampling sync.WaitGroup
	sampling.Go(func() {
		for {
			select {
			case <-done:
				return
			case <-time.After(100 * time.Millisecond):
			}
			for i, s := range c.stores {
				samples, err := usage.Take([]usage.Process{{PID: s.child.Pid()}})
				if err != nil {
					c.t.Errorf("%s: %v", s.spec.Name, err)
					return
				}
				peaks[i] = max(peaks[i], samples[0].RSSBytes+s.logBytes())
			}
		}
	})
	stop = sync.OnceValue(func() []int64 {
		close(done)
		sampling.Wait()
		return peaks
	})
	c.t.Cleanup(func() { stop() })
	return stop
}
