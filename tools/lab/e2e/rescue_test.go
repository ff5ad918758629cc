package e2e

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/testutil/redistest"
)

// The survivor has the last write only in its log, because a follower learns of a commit up to 100 ms later.
func TestEndToEndAForcedRecoveryUsesTheLogOfTheSurvivor(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	c := console{planCluster(t, 3, 1, fewReplicas), t.TempDir()}
	c.pd.spec.Args = append(c.pd.spec.Args, "--raft-log=disk")
	for _, s := range c.stores {
		s.logBesideData()
	}
	c.begin()
	c.leadAllFrom(1)
	c.stores[1].kill()
	conn := redistest.Dial(t, c.router.redis)
	defer conn.Close()
	expectText(t, conn.Do("mset", "a", "last", "b", "last"), "OK")
	killAll(c.stores[0], c.stores[2])
	c.stores[2].start()

	eventually(t, time.Minute, "the recovery to be accepted", func() error {
		return c.queryJSON(new(any), "shard", "recover", "1", "--dead=1,2", "--commit", "--confirm=lose writes of shard 1 and ban stores 1,2")
	})
	c.awaitReadable("a")
	c.expect("kv get b", 0, "last")
}

// Store 2 has missed a boot of store 1, so it accepts a copy from before that boot.
func TestEndToEndTheRightVolumeServesAfterAnOldCopyWasAccepted(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	const keys = 100
	c := startCluster(t, 3, 1, fewReplicas)
	one, two, three := c.stores[0], c.stores[1], c.stores[2]
	one.stop()
	saveVolumes("old", one)
	two.stop()
	one.start()
	c.awaitRecoveryWithoutStore2(1)
	c.loadNumbered(keys)
	c.pd.kill()
	c.losePower(one, three)
	saveVolumes("right", one)

	mountVolumes("old", one)
	one.start()
	two.start()
	eventually(t, time.Minute, "store 2 to accept the copy", func() error {
		metrics, _ := get("http://" + two.metrics + "/metrics")
		return lacksText(metrics.body, "\nmiruvor_transport_connected_stores 1\n")
	})
	killAll(one, two)

	mountVolumes("right", one)
	c.pd.start()
	two.start()
	one.start()
	c.healthNames("start store 3, which must confirm")
	three.start()
	c.awaitHealthy()
	three.stop()
	c.expectNumbered(keys)
}

func TestEndToEndAKeptDirectoryYieldsBothOfItsHistories(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	c := console{startCluster(t, 3, 1, fewReplicas), t.TempDir()}
	c.leadAllFrom(1)
	c.stores[2].kill()
	c.loseWritesBySnapshots(c.stores[:1], func() { c.run("kv put balance old") })
	nested := "set-aside.1/" + c.startStore2AfterRecovery(1)[0]
	c.run("kv put balance new")
	c.leadAllFrom(2) // so that store 2 has applied the write

	holder := c.stores[1]
	holder.stop()
	saveVolumes("old", holder)
	holder.start()
	c.leadAllFrom(1)
	c.leadAllFrom(2) // so that the placement driver knows the new boot
	c.run("unhalt")
	holder.stop()
	mountVolumes("old", holder)
	holder.startSuccessor()
	c.healthNames("miructl kept backup 4 set-aside.1")

	c.expect("kept backup 4 set-aside.1 @new", 7, "miructl kept backup 4 "+nested)
	c.run("kept backup 4 " + nested + " @old")
	for _, history := range []string{"old", "new"} {
		c.run("backup restore --merge --existing overwrite --yes --allow-incomplete @" + history)
		c.expect("kv get balance", 0, history)
	}
}

func TestEndToEndHealthReportsAnUnreadableLogAndAnUnwritableSummary(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	c := console{startCluster(t, 3, 1, fewReplicas), t.TempDir()}
	s := c.stores[2]
	s.makeUnusable()
	files, _ := filepath.Glob(filepath.Join(s.logDir, "*.segment"))
	os.Remove(files[0])
	if err := os.Symlink("/proc/self/mem", files[0]); err != nil { // A read at address 0 fails as that of a bad sector does.
		t.Fatal(err)
	}
	s.startSuccessor()
	c.healthNames("miructl kept discard 4 unreadable-")
	dirs, _ := filepath.Glob(filepath.Join(s.logDir, "unreadable-*"))
	name := filepath.Base(dirs[0])
	c.expect("kept ls", 0, dirs[0])
	c.expect("kept backup 4 "+name+" @saved", 3, "no keys to back up")
	c.run("kept discard --yes 4 " + name)
	awaitNoFile(t, dirs[0])
	c.awaitHealthy()

	obstacle := filepath.Join(s.dataDir, "SUMMARY.tmp")
	eventually(t, time.Minute, "the store not to be writing its summary", func() error { return os.Mkdir(obstacle, 0o700) })
	c.run("kv put k v") // The summary includes how far the other stores have synced.
	c.healthNames("cannot write the summary of the data directory")
	os.Remove(obstacle)
	c.awaitHealthy()
}
