package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/miruvor/miruvor/tools/internal/usage"
)

// E2E_TENANTS=50 runs the test with that many tenants and 16 shards, and also measures the CPU of the idle stores.
func TestEndToEndTenantsComeAndGo(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	shards, tenants, measures := 2, 2, os.Getenv("E2E_TENANTS") != ""
	if measures {
		shards, tenants = 16, positiveVariable(t, "E2E_TENANTS")
	}
	c := startCluster(t, 3, shards)
	ctl := console{c, t.TempDir()}
	ctl.run(fmt.Sprint("config set split.max-replicas ", shards+1))
	for i := range tenants {
		ctl.run(fmt.Sprintf("namespace create tenant%d --own-shard", i), fmt.Sprintf("namespace rm tenant%d --yes", i))
	}
	c.awaitReplicated()
	left := len(c.shardList())
	if measures {
		c.compareIdleCPU(startCluster(t, 3, shards))
	}

	follower := ctl.newFollower("@backup")
	follower.start()
	c.awaitQuiescedDuringCuts(3)
	follower.kill()

	c.putRandom("large", 8*shards)
	ctl.run("config set split.window 1s", "config set split.bytes 512KiB")
	eventually(t, 3*time.Minute, "an automatic split", func() error {
		if len(c.shardList()) == left {
			return fmt.Errorf("there are still %d shards: %s", left, miructl(t, "", c.pd.addr, "cluster", "health").out)
		}
		return nil
	})
}

// awaitQuiescedDuringCuts waits until the router has made that many cuts while no replica was seen awake.
func (c *cluster) awaitQuiescedDuringCuts(cuts float64) {
	made := func() float64 { return c.router.metric(c.t, "miruvor_router_cuts_total", "ok") }
	replicas, since := float64(len(c.shardList())), made()
	eventually(c.t, 3*time.Minute, "cuts that wake no replica", func() error {
		now := made()
		for _, s := range c.stores {
			if n := s.metric(c.t, "miruvor_store_sleeping_replicas", ""); n < replicas {
				since = made()
				return fmt.Errorf("%s has %v of %v replicas quiesced", s.spec.Name, n, replicas)
			}
		}
		if now < since+cuts {
			return fmt.Errorf("%v cuts so far", now-since)
		}
		return nil
	})
}

// compareIdleCPU measures the stores of both clusters in the same minute, each beside a continuous backup.
func (c *cluster) compareIdleCPU(fresh *cluster) {
	defer killAll(fresh.all()...)
	for _, each := range []*cluster{c, fresh} {
		ctl := console{each, c.t.TempDir()}
		backup := followedCluster{console: ctl, location: " @backup", follower: ctl.newFollower("--every 10s @backup")}
		backup.follower.start()
		defer backup.follower.kill()
		backup.awaitDelta()
	}
	// Each split leaves a column family to empty, which begins a new write-ahead log.
	var logs []string
	eventually(c.t, 20*time.Minute, "the end of the clean-up after the splits", func() error {
		time.Sleep(10 * time.Second) // between two polls
		before := logs
		if logs, _ = filepath.Glob(c.stores[0].dataDir + "/db/*.log"); !slices.Equal(before, logs) {
			return fmt.Errorf("there are %d logs now", len(logs))
		}
		return nil
	})
	wornBefore, freshBefore := c.cpuOfStores(), fresh.cpuOfStores()
	time.Sleep(time.Minute) // the period that is measured
	worn, base := c.cpuOfStores()-wornBefore, fresh.cpuOfStores()-freshBefore
	c.t.Logf("in a minute, idle stores used %v with %d shards and %v with %d", worn, len(c.shardList()), base, len(fresh.shardList()))
	if worn > base*3/2 {
		c.t.Errorf("that is %.2f times as much, want at most 1.5", float64(worn)/float64(base))
	}
}

func (c *cluster) cpuOfStores() (sum time.Duration) {
	for _, s := range c.stores {
		samples, err := usage.Take([]usage.Process{{PID: s.child.Pid()}})
		if err != nil {
			c.t.Fatal(err)
		}
		sum += samples[0].CPU
	}
	return sum
}
