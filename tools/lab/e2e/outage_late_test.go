package e2e

import (
	"context"
	"fmt"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/miruvor/miruvor/tools/miruchaos/disk"
)

// The power fails under load, and one store boots only when all shards serve again. The log says how many snapshots it
// needs, which is the cost of not waiting for it.
func TestEndToEndALateStoreDelaysNoShardAndKeepsNoCopy(t *testing.T) {
	skipIfShort(t)
	const shards = 16
	type load struct {
		clients int
		sync    time.Duration // what a sync takes beyond the disk's own time
	}
	const slow = 5 * time.Millisecond
	loads := []load{{64, slow}}
	if os.Getenv("E2E_FULL") != "" {
		loads = slices.Repeat([]load{{1, 0}, {64, 0}, {64, slow}}, 3)
	}
	c := planCluster(t, 3, shards)
	var disks []*disk.Disk
	for _, s := range c.stores {
		disks = append(disks, s.mountFaultyDisk())
	}
	c.begin()
	for round, l := range loads {
		prefix, late := fmt.Sprint(round, "/"), c.stores[round/3]
		setTrouble(t, disk.Trouble{Calls: disk.Syncs, Delay: l.sync}, disks...)
		acknowledged := c.putUntil(prefix, l.clients, func() { c.cutAllPower(disks) })

		began := time.Now()
		startEach(slices.DeleteFunc(c.all(), func(p *process) bool { return p == late }))
		c.expectKeys(prefix, acknowledged)
		outage := time.Since(began)

		late.start()
		c.awaitReplicated()
		c.awaitHealthy() // a kept copy or a possible loss would be an issue
		t.Logf("%d clients, syncs of %v: all shards serve after %v; the late store needs %v snapshots for its %d replicas",
			l.clients, l.sync, outage.Round(100*time.Millisecond), late.metric(t, "miruvor_store_snapshots_received_total", ""), shards)
	}
}

// putUntil lets clients write new keys, strikes while they do, and returns the keys that were acknowledged.
func (c *cluster) putUntil(prefix string, clients int, strike func()) []string {
	kv := c.open()
	defer kv.Close()
	ctx, cancel := context.WithCancel(c.t.Context())
	defer cancel()
	var writing sync.WaitGroup
	var done atomic.Int64
	keys := make([][]string, clients)
	for client := range clients {
		writing.Go(func() {
			for n := 0; ctx.Err() == nil; n++ {
				if key := fmt.Sprint(prefix, client, "/", n); putBy(kv)(ctx, key) == nil {
					keys[client] = append(keys[client], key)
					done.Add(1)
				}
			}
		})
	}
	awaitAtOnce(c.t, "the load to run", func() bool { return done.Load() > int64(200+30*clients) })
	strike()
	cancel()
	writing.Wait()
	return slices.Concat(keys...)
}
