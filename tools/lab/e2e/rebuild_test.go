package e2e

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/miruvor/miruvor/internal/disk/diskspace"
	"github.com/miruvor/miruvor/internal/testutil/redistest"
)

// rebuildScene is one shard on three stores, with cold data in their table files.
type rebuildScene struct {
	*cluster
	cold      string // the value of each cold key
	leader    *process
	followers []*process
}

func beginRebuildScene(c *cluster, coldMiB int) rebuildScene {
	c.begin()
	value := make([]byte, 256<<10)
	rand.Read(value)
	s, conn := rebuildScene{cluster: c, cold: string(value)}, redistest.Dial(c.t, c.router.redis)
	for key := range 4 * coldMiB {
		eventually(c.t, time.Minute, "a write", func() error { return lacksText(conn.Do("SET", fmt.Sprint("cold", key), s.cold), "+OK") })
	}
	for _, p := range c.stores {
		p.stop()
		p.start() // writes a table file
		c.awaitHealthy()
	}
	s.leader = c.awaitLeaderOf("hot")
	s.followers = slices.DeleteFunc(slices.Clone(c.stores), func(p *process) bool { return p == s.leader })
	return s
}

// damage flips a bit on each of the stores, and has a verification find it.
func (s rebuildScene) damage(stores ...*process) {
	for _, p := range stores {
		p.flipBitOf(s.cold)
	}
	s.awaitVerdict(6, "damaged")
}

const rebuiltLine = "replica rebuilt from a good copy"

func (s rebuildScene) awaitRebuilt(stores ...*process) {
	for _, p := range stores {
		eventually(s.t, 3*time.Minute, "a rebuild", func() error { return lacksText(p.logText(), rebuiltLine) })
	}
}

// keepWriting writes until the returned function is called, which returns the longest time without a success.
func (s rebuildScene) keepWriting() (stop func() time.Duration) {
	kv, longest := s.open(), make(chan time.Duration, 1)
	ctx, cancel := context.WithCancel(s.t.Context())
	go func() {
		defer kv.Close()
		pause, last := time.Duration(0), time.Now()
		for pace := time.Tick(10 * time.Millisecond); ctx.Err() == nil; <-pace {
			_, err := kv.Put(ctx, []byte("hot"), []byte("v"))
			pause = max(pause, time.Since(last))
			if err == nil {
				last = time.Now()
			}
		}
		longest <- pause
	}()
	return func() time.Duration {
		cancel()
		return <-longest
	}
}

// beginSlowRebuilds returns a scene in which each rebuild takes 12 s.
func beginSlowRebuilds(t *testing.T) rebuildScene {
	return beginRebuildScene(planCluster(t, 3, 1, fewReplicas, "--snapshot-bytes-per-second=1048576"), 12)
}

// A copy syncs nothing while it is rebuilt, so writes would stop if both were rebuilt at the same time.
func TestEndToEndWritesGoOnWhileTwoFollowersAreRebuilt(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	s := beginSlowRebuilds(t)
	stop := s.keepWriting()
	defer func() {
		pause := stop()
		t.Logf("the longest pause of writes took %v", pause)
		if pause > 5*time.Second {
			t.Fail()
		}
	}()
	s.damage(s.followers...)
	s.awaitRebuilt(s.followers...)
	s.awaitHealthy()
	s.awaitVerdict(0, "good replicas: 3 of 3")
}

func TestEndToEndWritesWaitForARebuildThatTheirMajorityNeeds(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	s := beginSlowRebuilds(t)
	damaged, stopped := s.followers[0], s.followers[1]
	stopped.stop()
	s.damage(damaged)
	eventually(t, time.Minute, "a write to be refused", func() error {
		got := miructl(t, "", s.router.addr, "kv", "put", "hot", "v", "--timeout=1s")
		return lacksText(fmt.Sprintf("exit code %d: %s", got.code, got.err), "BUSY")
	})
	if got := redistest.Dial(t, s.router.redis).Do("GET", "cold0"); !strings.Contains(got, s.cold) {
		t.Errorf("a key that a majority has synced reads as %.100q", got)
	}
	if strings.Contains(damaged.logText(), rebuiltLine) {
		t.Error("the read has waited for the rebuild")
	}

	s.awaitRebuilt(damaged)
	console{s.cluster, ""}.expect("kv put hot again", 0, "")
	stopped.start()
	s.awaitHealthy()
	s.awaitVerdict(0, "good replicas: 3 of 3")
}

func (p *process) logText() string {
	text, _ := os.ReadFile(p.spec.Log)
	return string(text)
}

// The disk holds a store's reserve and one copy of the shard, but not two.
func TestEndToEndACopyMakesRoomForItsRebuild(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	const coldMiB, givesUp = 280, "giving up a copy to make room"
	c := planCluster(t, 3, 1, fewReplicas, "--snapshot-bytes-per-second=33554432", "--memtable-bytes=33554432")
	small, other := c.stores[0], c.stores[1]
	small.dataDir = smallDisk(t, 900<<20)
	small.replaceFlag("--data-dir", small.dataDir)
	s := beginRebuildScene(c, coldMiB)
	space, err := diskspace.Of(small.dataDir)
	if err != nil {
		t.Fatal(err)
	}
	size := fmt.Sprint("size=", space.CapacityBytes-space.FreeBytes+190<<20)
	if err := unix.Mount("", small.dataDir, "", unix.MS_REMOUNT, size); err != nil {
		t.Fatal(err)
	}

	other.stop()
	s.damage(small)
	c.healthNames("keeps its old one because the shard has no majority of ready voters without it")
	conn := redistest.Dial(t, c.router.redis)
	eventually(t, time.Minute, "the failed snapshot to free its space", func() error { return lacksText(conn.Do("SET", "before", "1"), "+OK") })
	other.start()
	eventually(t, 2*time.Minute, "the copy to make room", func() error { return lacksText(small.logText(), givesUp) })
	c.ctl("kv", "put", "during", "2")
	killAll(c.stores...)
	for _, p := range c.stores {
		if err := os.RemoveAll(p.logDir); err != nil {
			t.Fatal(err)
		}
		p.start()
	}
	c.awaitHealthy()
	c.awaitVerdict(0, "good replicas: 3 of 3")

	// The store misses a write that no log has any more, so it needs a snapshot.
	small.stop()
	c.ctl("kv", "put", "missed", "3")
	for _, p := range c.stores[1:] {
		p.stop()
		if err := os.RemoveAll(p.logDir); err != nil {
			t.Fatal(err)
		}
		p.start()
	}
	before := strings.Count(small.logText(), givesUp)
	small.start()
	eventually(t, 2*time.Minute, "the outdated copy to make room", func() error {
		if strings.Count(small.logText(), givesUp) == before {
			return errors.New(miructl(t, "", c.pd.addr, "cluster", "health").out)
		}
		return nil
	})
	c.awaitHealthy()
	c.awaitVerdict(0, "good replicas: 3 of 3")
	conn = redistest.Dial(t, c.router.redis)
	expectText(t, conn.Do("EXISTS", "before", "during", "missed", "cold0", fmt.Sprint("cold", 4*coldMiB-1)), ":5")
}
