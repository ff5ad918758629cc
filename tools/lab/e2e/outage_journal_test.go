package e2e

import (
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/testutil/redistest"
)

// In the fast mode, the only copy with the last writes cannot be read as a whole, and the intact copies are behind.
func TestEndToEndAPowerFailureAndAFlippedBitLoseNothing(t *testing.T) {
	t.Parallel()
	c := startFastCluster(t, 3, 1, fewReplicas)
	cold := rand.Text() + rand.Text()
	c.putRandom("a", 4)
	c.ctl("kv", "put", "cold", cold)
	c.putRandom("z", 4) // so that no other record shares its block
	c.awaitCaughtUp()
	killAll(c.stores...)
	startEach(c.stores) // writes table files
	c.awaitCounter(0)
	c.awaitHealthy()

	leader := c.loseLogsAfterIncrements(50)
	leader.flipBitOf(cold)
	startEach(c.stores)
	c.awaitCounter(50)
	c.awaitVerdict(0, "good replicas: 3 of 3")
	expectText(t, c.ctl("kv", "get", "cold"), cold)
	if rebuilt := leader.metric(t, "miruvor_store_replicas_rebuilt_total", ""); rebuilt != 1 {
		t.Errorf("the damaged copy was rebuilt %v times", rebuilt)
	}
}

// No disk has room for a second copy of the shard, and a snapshot would take minutes.
func TestEndToEndARecoveryNeedsNeitherSnapshotsNorRoom(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	c := planCluster(t, 3, 1, fewReplicas, "--snapshot-bytes-per-second=1048576", "--memtable-bytes=33554432")
	for _, s := range c.stores {
		s.replaceFlag("--data-dir", smallDisk(t, 600<<20))
	}
	c.begin()
	c.putRandom("k", 2400)
	c.awaitCounter(0)
	for round := 1; round <= 2; round++ {
		c.awaitCaughtUp()
		c.loseLogsAfterIncrements(50)
		if round == 2 { // the power fails again when RocksDB has replayed its logs
			startEach(c.stores)
			for _, s := range c.stores {
				eventuallyReady(t, time.Minute, s.spec.Name+" to resume its replica", func() error {
					log, err := os.ReadFile(s.spec.Log)
					if n := strings.Count(string(log), "log lost; rejoining"); err == nil && n < round {
						return fmt.Errorf("it has done so %d times", n)
					}
					return err
				})
			}
			c.loseAllLogs()
		}
		began := time.Now()
		startEach(c.stores)
		c.awaitCounter(50 * round)
		t.Logf("round %d: the shard serves after %v", round, time.Since(began).Round(100*time.Millisecond))
		c.awaitVerdict(0, "good replicas: 3 of 3")
		var snapshotBytes, catchUps float64
		for _, s := range c.stores {
			snapshotBytes += s.metric(t, "miruvor_store_snapshot_sent_bytes_total", "")
			catchUps += s.metric(t, "miruvor_store_journal_catch_ups_total", "")
		}
		if snapshotBytes > 0 || catchUps == 0 {
			t.Errorf("round %d: %v bytes of snapshots, and %v replicas caught up from the journal", round, snapshotBytes, catchUps)
		}
	}
}

// Stores of both releases recover a shard together, and the old release replays logs that hold a journal.
func TestTwoReleasesRecoverFromAPowerFailure(t *testing.T) {
	oldBin, newBin := releasedBin(t), built(t, "")
	t.Parallel()
	c := planCluster(t, 3, 1, fewReplicas)
	for _, p := range c.all() {
		p.install(oldBin)
	}
	c.begin()
	for i, next := range []struct{ leader, followers string }{{newBin, newBin}, {oldBin, newBin}, {newBin, oldBin}} {
		leader := c.loseLogsAfterIncrements(10)
		for _, s := range c.stores {
			s.install(next.followers)
		}
		leader.install(next.leader)
		startEach(c.stores)
		c.awaitCounter(10 * (i + 1))
		c.awaitReplicated()
		c.awaitCaughtUp()
	}
}

// putRandom writes values of 128 KiB that do not compress.
func (c *cluster) putRandom(prefix string, keys int) {
	c.t.Helper()
	conn, value := redistest.Dial(c.t, c.router.redis), make([]byte, 128<<10)
	rand.Read(value)
	for i := range keys {
		eventually(c.t, time.Minute, "a put", func() error { return lacksText(conn.Do("SET", fmt.Sprint(prefix, i), string(value)), "+OK") })
	}
}

// loseLogsAfterIncrements returns the leader of the only shard. One follower lacks all the increments. In the fast
// mode, the other normally lacks the last ones (R42).
func (c *cluster) loseLogsAfterIncrements(n int) *process {
	c.t.Helper()
	conn, leader := redistest.Dial(c.t, c.router.redis), c.shardList()[0].LeaderStore
	if err := c.stores[leader%3].child.Signal(syscall.SIGSTOP); err != nil {
		c.t.Fatal(err)
	}
	for range n {
		eventually(c.t, time.Minute, "an increment", func() error {
			if reply := conn.Do("INCR", "zz-counter"); strings.HasPrefix(reply, "-OOM") { // a compaction has taken the room
				return errors.New(reply)
			}
			return nil
		})
	}
	c.loseAllLogs()
	return c.stores[leader-1]
}

func (c *cluster) loseAllLogs() {
	c.t.Helper()
	killAll(c.stores...)
	for _, s := range c.stores {
		if err := os.RemoveAll(s.logDir); err != nil {
			c.t.Fatal(err)
		}
	}
}

func startEach(processes []*process) {
	for _, p := range processes {
		p.start()
	}
}

// awaitCounter waits until the shard takes a write.
func (c *cluster) awaitCounter(want int) {
	c.t.Helper()
	conn := redistest.Dial(c.t, c.router.redis)
	eventually(c.t, time.Minute, "the counter", func() error {
		return lacksText(conn.Do("INCRBY", "zz-counter", "0"), fmt.Sprintf(":%d\r", want))
	})
}
