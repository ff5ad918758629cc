package store

import (
	"fmt"
	"runtime"
	"testing"
	"time"
)

// BenchmarkIdle measures 10,000 idle groups of three replicas for ten seconds, over the
// reference engine in one process. Run it with -benchtime 1x.
func BenchmarkIdle(b *testing.B) {
	for _, groups := range []int{1_000, 10_000} {
		b.Run(fmt.Sprintf("quiesced/groups=%d", groups), func(b *testing.B) { benchmarkIdle(b, groups, 0) })
		b.Run(fmt.Sprintf("awake/groups=%d", groups), func(b *testing.B) { benchmarkIdle(b, groups, -1) })
	}
}

func benchmarkIdle(b *testing.B, groups, quiesceAfter int) {
	before := heapBytes()
	c := newClusterWith(b, 1, func(c *cluster) {
		c.shards, c.fileBytes, c.budgetBytes = groups, 16<<20, 512<<20
		c.config = func(config *Config) { config.TickEvery, config.QuiesceAfter = 50*time.Millisecond, quiesceAfter }
	})
	settled := func() bool {
		led, quiesced := 0, 0
		for _, s := range c.stores {
			for _, r := range s.Report() {
				if r.Leader == r.Peer {
					led++
				}
			}
			quiesced += int(s.quiescedCount.Load())
		}
		return led == groups && (quiesceAfter < 0 || quiesced == 3*groups)
	}
	for deadline := time.Now().Add(5 * time.Minute); !settled(); time.Sleep(100 * time.Millisecond) {
		if time.Now().After(deadline) {
			b.Fatal("the groups do not settle")
		}
	}
	b.ResetTimer()
	for range b.N {
		began, used := time.Now(), processor(b)
		time.Sleep(10 * time.Second) // that nothing happens is what is measured
		b.ReportMetric(100*float64(processor(b)-used)/float64(time.Since(began)), "cpu-%")
	}
	b.ReportMetric(float64(heapBytes()-before)/float64(3*groups), "heap-B/replica")
	runtime.KeepAlive(c)
}

func heapBytes() int64 {
	var m runtime.MemStats
	runtime.GC()
	runtime.ReadMemStats(&m)
	return int64(m.HeapAlloc)
}
