package e2e

import (
	"fmt"
	"maps"
	"path/filepath"
	"strings"
	"testing"

	"github.com/miruvor/miruvor/internal/testutil/redistest"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
)

// Writers see no error, and the stores keep their command lines and their replica IDs, even after kill -9.
func TestEndToEndDurabilityChangesUnderLoad(t *testing.T) {
	t.Parallel()
	c := planCluster(t, 3, 2)
	c.begin()
	admin := console{c, t.TempDir()}
	admin.expect("cluster durability", 0, "default: a majority syncs each write")
	admin.expect("cluster durability safe", 2, "choose default, fast or disk")
	admin.expect("cluster durability fast", 2, "can then lose the writes")
	admin.expect("config set wal.sync sometimes", 3, "choose always, interval or never")
	admin.expect("config set wal.sync interval", 2, "can then lose the writes")
	replicaIDs := c.peersOf(1)
	stopWriters := c.startWriters()
	c.awaitWaitAOF("*2\r\n:1\r\n:1")

	expectText(t, c.ctl("cluster", "durability", "fast", "--yes"), "fast: a power failure can lose")
	c.awaitWaitAOF("-ERR WAITAOF cannot")
	c.pd.kill()
	c.pd.spec.Args = append(c.pd.spec.Args, "--durability=disk")
	c.pd.start()
	admin.expect("cluster health", 6, "ignores --durability=disk")
	expectText(t, c.ctl("cluster", "durability", "default"), "default: a majority syncs each write")

	admin.expect("cluster durability disk", 7, "one more step remains")
	c.moveLogs(admin, "disk")
	admin.expect("cluster durability disk", 0, "disk: a majority syncs each write")
	admin.expect("cluster status", 0, "wal.sync=interval")
	c.awaitWaitAOF("*2\r\n:1\r\n:1")
	admin.expect("cluster health", 0, "ignores --raft-log-dir")
	expectSegments(t, c.stores[0].logDir, filepath.Join(c.stores[0].dataDir, "raft"))

	admin.expect("config set raft.log memory", 2, "can then lose the writes") // this order would pass through the fast mode
	c.moveLogs(admin, "default")
	admin.expect("cluster durability default", 0, "default: a majority syncs each write")
	expectSegments(t, filepath.Join(c.stores[0].dataDir, "raft"), c.stores[0].logDir)

	stopWriters()
	c.awaitHealthy()
	if after := c.peersOf(1); !maps.Equal(after, replicaIDs) {
		t.Errorf("the replicas of store 1 were %v, and are %v", replicaIDs, after)
	}
}

// moveLogs selects a mode, and restarts the stores as that command and health ask. It kills the first.
func (c *cluster) moveLogs(admin console, mode string) {
	c.t.Helper()
	for i, left := range []string{"stores 1, 2 and 3", "stores 2 and 3", "store 3"} {
		admin.expect("cluster durability "+mode, 7, "restart "+left+", one at a time")
		admin.expect("cluster health", 6, "restart "+left+", one at a time")
		admin.expect("cluster status -o json", 0, `"durability": "default"`)
		admin.expect("cluster status -o json", 0, `"majority_sync": true`)
		admin.expect(fmt.Sprint("store ok-to-stop ", i+1), 0, "can be stopped")
		if i == 0 {
			c.stores[i].kill()
		} else {
			c.stores[i].stop()
		}
		c.stores[i].start()
	}
}

func expectSegments(t *testing.T, from, to string) {
	t.Helper()
	left, _ := filepath.Glob(filepath.Join(from, "*.segment"))
	moved, _ := filepath.Glob(filepath.Join(to, "*.segment"))
	if len(left) > 0 || len(moved) == 0 {
		t.Errorf("%s has %d files of the log, and %s has %d", from, len(left), to, len(moved))
	}
}

// awaitWaitAOF waits until the router has learned of a durability, for which WAITAOF has this reply.
func (c *cluster) awaitWaitAOF(reply string) {
	c.t.Helper()
	conn := redistest.Dial(c.t, c.router.redis)
	waittest.Until(c.t, fmt.Sprintf("WAITAOF replies %q", reply), func() bool { return strings.HasPrefix(conn.Do("waitaof", "1", "0", "0"), reply) })
}
