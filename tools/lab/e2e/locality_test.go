package e2e

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/testutil/redistest"
)

// All processes share a machine. Three shards begin on store 1, and each is read through a different kind of router.
func TestEndToEndLeadersFollowTheirTraffic(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	c := planCluster(t, 3, 3)
	for i, s := range c.stores {
		s.spec.Args = append(s.spec.Args, fmt.Sprintf("--label=zone=z%d", i+1))
	}
	embedded, zoned := newRouter(t, t.TempDir(), ""), newRouter(t, t.TempDir(), c.pd.addr)
	c.stores[1].embed(embedded)
	zoned.spec.Args = append(zoned.spec.Args, "--label=zone=z2")
	c.begin()
	zoned.start()
	eventually(t, time.Minute, "three routers", func() error {
		if s, err := c.status(); err != nil || len(s.Routers) != 3 {
			return fmt.Errorf("the status is %+v: %w", s, err)
		}
		return nil
	})
	c.ctl("scheduler", "pause", "leaders")
	shards, keys := c.shardList(), map[uint64]string{}
	for i := range 100 {
		keys[shardOf(t, shards, fmt.Sprint(i)).ID] = fmt.Sprint(i)
	}
	var reads []func()
	for i, r := range []*process{embedded, zoned, c.router} {
		c.ctl("shard", "transfer-leader", fmt.Sprint(i+1), "--to=1", "--wait")
		conn := redistest.Dial(t, r.redis)
		reads = append(reads, func() {
			if got := conn.Do("get", keys[uint64(i+1)]); got != "$-1\r\n" {
				t.Errorf("shard %d answers %q", i+1, got)
			}
		})
	}
	// The reads go on while the placement driver restarts. The new one has no history, and would move an idle shard's leader.
	ctx, stop := context.WithCancel(t.Context())
	var reader sync.WaitGroup
	defer reader.Wait()
	defer stop()
	reader.Go(func() {
		for tick := time.Tick(20 * time.Millisecond); ctx.Err() == nil; <-tick {
			for _, read := range reads {
				read()
			}
		}
	})
	poll := time.Tick(time.Second)
	awaitReason := func(shard, text string) {
		t.Helper()
		eventually(t, 2*time.Minute, text, func() error {
			<-poll
			if why := c.ctl("scheduler", "why", "shard", shard); !strings.Contains(why, text) {
				return fmt.Errorf("shard %s:\n%s", shard, why)
			}
			return nil
		})
	}

	began := time.Now()
	awaitReason("1", "store 2 keeps the leader")
	t.Logf("the leader followed after %v", time.Since(began))
	awaitReason("1", "100 % of its requests come through the router inside store 2")
	awaitReason("2", "store 2 keeps the leader")
	if out := c.ctl("shard", "transfer-leader", "1", "--to=3", "--dry-run"); !strings.Contains(out, "scheduler pause locality") {
		t.Errorf("a transfer away from the traffic has no warning: %s", out)
	}

	c.ctl("scheduler", "resume", "leaders")
	c.pd.kill()
	c.pd.start()
	c.awaitHealthy()
	awaitReason("3", "all stores are equally near")
	awaitReason("2", "store 2 keeps the leader")
	if log := c.pd.logText(); strings.Count(log, "by=locality") != 2 || c.leadsMost().Leaders != 2 {
		t.Fatalf("more than two leaders have moved: %+v", c.shardList())
	}

	c.ctl("scheduler", "pause", "locality")
	awaitReason("1", "leads it and 1 shard in all")
}
