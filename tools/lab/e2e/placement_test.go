package e2e

import (
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/miruvor/miruvor/tools/internal/proc"
)

// placedShards is enough for stores to differ, and few enough for two cores.
const placedShards = 32

// Under a load that never sees an error, a fourth store joins and fills up, the
// first one is drained at full replication and removed, a fifth joins, and one
// dies for good and is rebuilt elsewhere.
func TestEndToEndStoresComeAndGoUnderLoad(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	c := startCluster(t, 3, placedShards)
	c.ctl("config", "set", "store.down-after", "8s")
	quiet := c.writeFor(3 * time.Second)

	stop := c.startWriters()
	began := time.Now()
	c.join()
	c.balanced(2*time.Minute, 1, 2, 3, 4)
	t.Logf("a fourth store filled up in %v", time.Since(began).Round(time.Second))
	busy := stop()
	t.Logf("writes before: p99 %v; meanwhile: %d writes, p99 %v, longest %v",
		quantile(quiet, 0.99), len(busy), quantile(busy, 0.99), quantile(busy, 1))

	stop, began = c.startWriters(), time.Now()
	c.ctl("store", "drain", "1")
	eventually(t, 2*time.Minute, "store 1 to be empty", func() error {
		c.fullyReplicated()
		if said := c.ctl("op", "ls"); !strings.Contains(said, "store 1 is empty") {
			return fmt.Errorf("%s", said)
		}
		return nil
	})
	t.Logf("store 1 was drained in %v", time.Since(began).Round(time.Second))
	if how := c.stores[0].stop(); how != "exit status 0" {
		t.Errorf("the drained store ended with %s", how)
	}
	c.ctl("store", "remove", "1", "--yes")
	c.balanced(time.Minute, 2, 3, 4)
	busy = stop()
	t.Logf("meanwhile: %d writes, p99 %v, longest %v", len(busy), quantile(busy, 0.99), quantile(busy, 1))
	if said := c.stores[0].refuses(20 * time.Second); !strings.Contains(said, "was removed") {
		t.Errorf("the removed store came back and said %s", said)
	}

	c.join()
	c.balanced(2*time.Minute, 2, 3, 4, 5)
	input := smallInput(t, 3_000)
	c.beginLoad(input).wait()
	began = time.Now()
	c.stores[1].kill()
	eventually(t, 2*time.Minute, "store 2 to be rebuilt elsewhere", func() error { return c.without(2) })
	t.Logf("a dead store was rebuilt elsewhere %v after its death, 8 s of which it was waited for", time.Since(began).Round(time.Second))
	c.verify(input)
	c.nothingLeftBehind()
}

// The commands are those of docs/operations/stores.md. The first three stores leave, so every replica moves.
func TestEndToEndThreeStoresBecomeSixAndThreeAgain(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	c := startCluster(t, 3, 6)
	input := smallInput(t, 1_000)
	c.beginLoad(input).wait()
	load := c.beginVerifiedLoad("--rate=50")

	for range 3 {
		c.join()
	}
	eventuallyReady(t, time.Minute, "the new stores to register", func() error { return c.registered(6) })
	c.ctl("shard", "rebalance")
	c.balanced(2*time.Minute, 1, 2, 3, 4, 5, 6)

	for i, s := range c.stores[:3] {
		id := fmt.Sprint(i + 1)
		c.ctl("store", "drain", id)
		expectText(t, c.ctl("op", "watch"), "store "+id+" is empty")
		c.fullyReplicated()
		proc.Stop(t.Context(), time.Minute, s.child.Running())
		c.ctl("store", "remove", id, "--yes")
	}
	c.ctl("shard", "rebalance")
	c.balanced(2*time.Minute, 4, 5, 6)
	load.finish()
	c.nothingLeftBehind()
	c.awaitHealthy()
	c.ctl("cluster", "verify")
	c.verify(input)
}

// The placement driver dies in the middle of moves, again and again. The next
// one finishes them or undoes them, and nothing is left behind.
func TestEndToEndMovesOutliveThePlacementDriver(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 3, placedShards)
	input := smallInput(t, 5_000)
	load := c.beginLoad(input)
	c.join()
	for round := range 5 {
		eventually(t, time.Minute, "something to be under way", func() error {
			var ops struct{ Running []struct{ Number uint64 } }
			if err := c.queryJSON(&ops, "op", "ls"); err != nil {
				return err
			}
			if len(ops.Running) == 0 && !c.even(1, 2, 3, 4) {
				return fmt.Errorf("nothing is")
			}
			return nil
		})
		c.pd.kill()
		c.pd.start()
		if round == 2 {
			eventually(t, time.Minute, "a drain to be accepted", func() error {
				if got := miructl(t, "", c.pd.addr, "store", "drain", "2"); got.code != 0 {
					return fmt.Errorf("%s", got.err)
				}
				return nil
			})
		}
	}
	load.wait()
	eventually(t, time.Minute, "the last placement driver to lead", func() error { return c.registered(4) })
	c.balanced(3*time.Minute, 1, 3, 4)
	c.verify(input)
	c.nothingLeftBehind()
}

// join starts another store.
func (c *cluster) join() {
	c.t.Helper()
	n := len(c.stores) + 1
	name := fmt.Sprintf("store-%d", n)
	s := newStore(c.t, fmt.Sprintf("store %d", n), filepath.Join(c.t.TempDir(), name), filepath.Join(tmpfsDir(c.t), name), c.pd.addr)
	c.stores = append(c.stores, s)
	s.start()
}

// writeFor writes for a while and returns how long each write took, sorted.
func (c *cluster) writeFor(d time.Duration) []time.Duration {
	c.t.Helper()
	stop := c.startWriters()
	<-time.After(d)
	return stop()
}

func quantile(sorted []time.Duration, share float64) time.Duration {
	return sorted[int(share*float64(len(sorted)-1))].Round(10 * time.Microsecond)
}

// balanced waits until replicas and leaders of the named stores are within one
// of even, the others have none, and nothing is under way.
func (c *cluster) balanced(within time.Duration, ids ...uint64) {
	c.t.Helper()
	eventually(c.t, within, fmt.Sprintf("stores %v to be even", ids), func() error {
		if !c.even(ids...) {
			return fmt.Errorf("%+v", c.storeList())
		}
		return nil
	})
}

func (c *cluster) even(ids ...uint64) bool {
	var replicas, leaders []int
	for _, s := range c.storeList() {
		switch {
		case slices.Contains(ids, s.ID):
			replicas, leaders = append(replicas, s.Replicas), append(leaders, s.Leaders)
		case s.State != "down" && s.Replicas > 0:
			return false
		}
	}
	return len(replicas) == len(ids) && slices.Max(replicas)-slices.Min(replicas) <= 1 && slices.Max(leaders)-slices.Min(leaders) <= 1
}

// fullyReplicated asserts that each shard has at least three voters in its leader's last
// report. A voter that has since reported its removal was replaced by another.
func (c *cluster) fullyReplicated() {
	c.t.Helper()
	for _, s := range c.shardList() {
		voters := 0
		for _, r := range s.Replicas {
			if r.Role == "voter" && (r.State == "running" || r.State == "removed") {
				voters++
			}
		}
		if voters < 3 {
			c.t.Fatalf("shard %d has %d voters: %+v", s.ID, voters, s.Replicas)
		}
	}
}

// without reports whether every shard has three running voters that are not on
// the named store.
func (c *cluster) without(id uint64) error {
	for _, s := range c.shardList() {
		voters := 0
		for _, r := range s.Replicas {
			if r.Store != id && r.Role == "voter" && r.State == "running" {
				voters++
			}
		}
		if voters != 3 {
			return fmt.Errorf("shard %d: %+v", s.ID, s.Replicas)
		}
	}
	return nil
}

// nothingLeftBehind waits until the stores that may host a shard are those of
// its three voters.
func (c *cluster) nothingLeftBehind() {
	c.t.Helper()
	eventually(c.t, time.Minute, "nothing to be left behind", func() error {
		var list struct {
			Shards []struct {
				ID       uint64
				Stores   []uint64
				Replicas []replica
			}
		}
		if err := c.queryJSON(&list, "shard", "ls"); err != nil {
			return err
		}
		for _, s := range list.Shards {
			if len(s.Stores) != 3 {
				return fmt.Errorf("shard %d may be hosted by %v", s.ID, s.Stores)
			}
			for _, r := range s.Replicas {
				if slices.Contains(s.Stores, r.Store) && r.Role != "voter" {
					return fmt.Errorf("shard %d keeps %+v", s.ID, r)
				}
			}
		}
		return nil
	})
}
