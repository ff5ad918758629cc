package e2e

import (
	"crypto/rand"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/disk/diskspace"
	"github.com/miruvor/miruvor/internal/testutil/redistest"
)

// The smallest disk holds a store's reserve twice, its write-ahead log, and a few replicas. With an equal share of the
// replicas, it would be full before the largest disks are a third full.
func TestEndToEndDisksOfDifferentSizesFillTogether(t *testing.T) {
	skipIfShort(t)
	c := startOnDisks(t, 32, 512, 1024, 2048, 2048, 2048)
	expectText(t, c.ctl("store", "ls"), "0.25")
	conn, value := redistest.Dial(t, c.router.redis), make([]byte, 128<<10)
	rand.Read(value)

	keys := 0
	for ; slices.Min(c.diskUse()[2:]) < 0.5; keys++ {
		eventually(t, time.Minute, "a put", func() error { return lacksText(conn.Do("SET", fmt.Sprint(keys), string(value)), "+OK") })
		if keys%64 > 0 {
			continue
		}
		if health := miructl(t, "", c.pd.addr, "cluster", "health").out; strings.Contains(health, "almost full") {
			t.Fatalf("after %d MiB the disks are %.2f full:\n%s%s", keys/8, c.diskUse(), health, c.ctl("store", "ls"))
		}
	}
	t.Logf("after %d MiB the disks are %.2f full, and %d replicas have moved", keys/8, c.diskUse(), len(c.balanceMoves()))

	c.awaitNoMoves()
	t.Logf("at rest the disks are %.2f full, and %d replicas have moved:\n%s", c.diskUse(), len(c.balanceMoves()), c.ctl("store", "ls"))
	for _, s := range c.stores {
		if strings.Contains(s.logText(), "disk_low") {
			t.Errorf("%s has reported disk_low", s.spec.Name)
		}
	}
	c.fullyReplicated()
}

func TestEndToEndReplicasLeaveADiskThatAnotherProgramFills(t *testing.T) {
	t.Parallel()
	c := startOnDisks(t, 8, 512, 512, 512, 512)
	c.putRandom("k", 64)
	c.balanced(time.Minute, 1, 2, 3, 4)

	c.ctl("scheduler", "pause", "balance")
	free := occupyDisk(t, c.stores[3].dataDir, 60<<20)
	c.healthNames("its replicas stay, because the scheduler balance is paused")
	c.putRandom("later", 64)
	c.moveBeside(4)
	c.ctl("scheduler", "resume", "balance")
	eventually(t, 2*time.Minute, "three voters without store 4", func() error { return c.without(4) })
	c.healthNames("it has no replicas, so other files fill the disk")
	expectText(t, strings.Join(c.balanceMoves(), "\n"), "store 4 has only")
	c.neverLostAVoter()

	free()
	c.balanced(2*time.Minute, 1, 2, 3, 4)
	c.ctl("store", "weight", "4", "0.5")
	expectText(t, c.ctl("store", "ls"), "0.5 (set)")
	c.ctl("store", "weight", "4", "auto")
	if list := c.ctl("store", "ls"); strings.Contains(list, "(set)") {
		t.Errorf("the weight is still set:\n%s", list)
	}
}

func TestEndToEndADrainThatCannotEndSaysWhyAndGoesOnLater(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	c := startOnDisks(t, 1, 512, 512, 512, 512)
	c.putRandom("k", 8)
	members := map[uint64]bool{}
	for _, r := range c.shardList()[0].Replicas {
		members[r.Store] = true
	}
	spare := slices.IndexFunc([]uint64{1, 2, 3, 4}, func(id uint64) bool { return !members[id] })
	leaver, reason := uint64((spare+1)%4+1), fmt.Sprintf("store %d: its disk of", spare+1)
	c.ctl("scheduler", "pause", "balance")
	c.ctl("config", "set", "placement.disk-stop", "0.4")
	free := occupyDisk(t, c.stores[spare].dataDir, 280<<20)
	eventually(t, time.Minute, "the dry run to warn", func() error {
		return lacksText(c.ctl("store", "drain", fmt.Sprint(leaver), "--dry-run"), reason)
	})
	expectText(t, c.ctl("store", "drain", fmt.Sprint(leaver)), reason)
	expectText(t, c.ctl("op", "ls"), reason)
	c.healthNames(reason)

	free()
	c.healthNames("is drained and empty")
}

// moveBeside moves another replica of one of a full store's shards, in a cluster of four stores. The full store never
// learns of that. So the store that has left cannot finish its removal, and is the only one that could take over.
func (c *cluster) moveBeside(full uint64) {
	c.t.Helper()
	for _, sh := range c.shardList() {
		var members []uint64
		for _, r := range sh.Replicas {
			if r.State == "running" {
				members = append(members, r.Store)
			}
		}
		others := slices.DeleteFunc([]uint64{1, 2, 3, 4}, func(id uint64) bool { return slices.Contains(members, id) })
		if len(others) == 1 && others[0] != full {
			from := members[slices.IndexFunc(members, func(id uint64) bool { return id != full })]
			c.ctl("shard", "move", fmt.Sprint(sh.ID), "--from", fmt.Sprint(from), "--to", fmt.Sprint(others[0]))
			return
		}
	}
	c.t.Fatalf("store %d has no replica", full)
}

// neverLostAVoter fails the test if an operation has left a shard with fewer than three replicas.
func (c *cluster) neverLostAVoter() {
	c.t.Helper()
	var ops []struct{ From, To, Why string }
	if err := c.queryJSON(&ops, "op", "history", "--limit=1000"); err != nil {
		c.t.Fatal(err)
	}
	for _, op := range ops {
		if len(strings.Fields(op.To)) < 3 {
			c.t.Errorf("a shard went from %q to %q: %s", op.From, op.To, op.Why)
		}
	}
}

// startOnDisks starts a cluster whose stores have disks of so many MiB.
func startOnDisks(t *testing.T, shards int, sizes ...int) *cluster {
	t.Helper()
	c := planCluster(t, len(sizes), shards, "--memtable-bytes=33554432")
	for i, s := range c.stores {
		s.dataDir = smallDisk(t, sizes[i]<<20)
		s.replaceFlag("--data-dir", s.dataDir)
	}
	c.begin()
	return c
}

// diskUse returns the fraction of each store's disk that is in use.
func (c *cluster) diskUse() (all []float64) {
	c.t.Helper()
	for _, s := range c.stores {
		space, err := diskspace.Of(s.dataDir)
		if err != nil {
			c.t.Fatal(err)
		}
		all = append(all, 1-float64(space.FreeBytes)/float64(space.CapacityBytes))
	}
	return all
}

// balanceMoves returns the number and the reason of each operation that the scheduler "balance" has ended.
func (c *cluster) balanceMoves() (moves []string) {
	c.t.Helper()
	var ops []struct {
		Number  uint64
		By, Why string
	}
	if err := c.queryJSON(&ops, "op", "history", "--limit=1000"); err != nil {
		c.t.Fatal(err)
	}
	for _, op := range ops {
		if op.By == "balance" {
			moves = append(moves, fmt.Sprint(op.Number, ": ", op.Why))
		}
	}
	return moves
}

// awaitNoMoves waits until no move has ended for 15 s.
func (c *cluster) awaitNoMoves() {
	c.t.Helper()
	moves, since := c.balanceMoves(), time.Now()
	eventually(c.t, 2*time.Minute, "the moves to end", func() error {
		if now := c.balanceMoves(); !slices.Equal(now, moves) {
			moves, since = now, time.Now()
		}
		if time.Since(since) < 15*time.Second {
			return fmt.Errorf("the moves so far: %q", moves)
		}
		return nil
	})
}
