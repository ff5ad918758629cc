package e2e

import (
	"fmt"
	"strings"
	"testing"
	"time"
)

func TestEndToEndASpareKeepsTheRetentionOfItsLocation(t *testing.T) {
	t.Parallel()
	expectRetentionToOutlastItsProcess(t, built(t, ""))
}

func TestTwoReleasesKeepTheRetentionOfALocation(t *testing.T) {
	expectRetentionToOutlastItsProcess(t, releasedBin(t))
}

// expectRetentionToOutlastItsProcess begins a backup with the miructl in a directory.
func expectRetentionToOutlastItsProcess(t *testing.T, bin string) {
	c := &followedCluster{console: console{startCluster(t, 1, 2), t.TempDir()}, location: " @backup"}
	c.expect("backup retention @backup 30d", 6, "no backup")
	c.run("kv put k v")
	first, spare := c.newFollower("@backup --base-every 500ms --keep 720h"), c.newFollower("@backup --base-every 500ms --keep 1s")
	spare.spec.Log = c.dir + "/spare.log"
	first.install(bin)
	first.start()
	restore := "backup restore @backup --merge --dry-run --at " + c.awaitDelta().Format(time.RFC3339Nano)
	spare.start()
	spare.awaitLogText("miructl backup retention")
	first.kill()
	spare.awaitBases(5)
	c.expect(restore, 0, "1 that the cluster held")

	c.expect("backup retention @backup 1s", 2, "--yes")
	c.expect("backup retention @backup 1s --yes", 0, "the retention is 1s")
	c.expect(restore, 6, "the oldest is of")
	c.expect("backup retention @backup 30d", 0, "")
	c.expect("backup retention @backup", 0, "the retention is 30d")
}

// awaitBases waits until a backup process has completed n further bases. It prunes after each.
func (p *process) awaitBases(n int) {
	p.t.Helper()
	count := func() int { return strings.Count(p.logText(), " is complete: ") }
	before := count()
	eventually(p.t, 3*time.Minute, "further bases", func() error {
		if has := count() - before; has < n {
			return fmt.Errorf("%d of %d", has, n)
		}
		return nil
	})
}
