package store

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/shard"
)

// leased is a cluster whose leaders serve reads under leases. Once the countdown
// has reached 0, the clock is a minute ahead.
func leased(t testing.TB, shards int) (c *cluster, countdown *atomic.Int64) {
	countdown = &atomic.Int64{}
	ahead := &atomic.Int64{}
	c = newClusterWith(t, shards, func(c *cluster) {
		c.config = func(config *Config) {
			config.Leases, config.Metrics = true, prometheus.NewRegistry()
			config.Boottime = func() shard.Instant {
				if countdown.Add(-1) == 0 {
					ahead.Add(int64(time.Minute))
				}
				return boottime() + shard.Instant(ahead.Load())
			}
		}
	})
	return c, countdown
}

// counted is the sum of a counter over all stores.
func (c *cluster) counted(name string) (sum float64) {
	c.t.Helper()
	for _, s := range c.stores {
		families, err := s.config.Metrics.(prometheus.Gatherer).Gather()
		c.must(err)
		for _, f := range families {
			if f.GetName() == "miruvor_store_"+name {
				sum += f.GetMetric()[0].GetCounter().GetValue()
			}
		}
	}
	return sum
}

func (c *cluster) got(key string) {
	c.t.Helper()
	if a := c.ask(1, getCall(key)); string(a.GetGet().GetValue()) != "v" {
		c.t.Fatalf("get: %v", a)
	}
}

func TestALeaderServesReadsUnderALease(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		c, _ := leased(t, 1)
		c.ask(1, putCall("k", "v"))
		c.eventually("a read is served under a lease", func() bool {
			c.got("k")
			return c.counted("leased_reads_total") > 0
		})
	})
}

// A minute passes between the worker's lease check and the read.
func TestReadFallsBackToReadIndexWhenItsLeaseExpires(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		c, countdown := leased(t, 1)
		c.ask(1, putCall("k", "v"))
		c.eventually("a read comes back", func() bool {
			c.got("k")
			countdown.Store(2)
			c.got("k")
			return c.counted("lapsed_reads_total") > 0
		})
	})
}
