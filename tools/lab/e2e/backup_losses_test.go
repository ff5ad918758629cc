package e2e

import (
	"os"
	"path/filepath"
	"testing"
	"time"
)

// A continuous backup loses its base, and then the placement driver loses its data.
func TestEndToEndAContinuousBackupOutlivesLosses(t *testing.T) {
	t.Parallel()
	c := &followedCluster{console: console{startCluster(t, 1, 1, fewReplicas), t.TempDir()}, location: " @backup"}
	c.run("namespace create shop", "user add ann --namespace shop --role readwrite --no-password", "kv put jobs old", "backup keygen @other")
	recipient := " --recipient " + c.save("public", "backup keygen @key")
	const restore = "backup restore @backup --identity @key --identity @other"
	c.follower = c.newFollower("")
	c.follower.spec.Args = c.words("backup follow @backup --every 300ms --users --endpoints " + c.pd.addr + recipient)
	c.follower.start()
	c.awaitDelta()
	c.expect("backup follow @backup --users=false"+recipient, 1, "leave out --users=false")
	c.expect("backup create @backup", 1, "holds a continuous backup")

	bases, _ := filepath.Glob(c.dir + "/backup/*/base-*")
	if err := os.RemoveAll(bases[0]); err != nil {
		t.Fatal(err)
	}
	c.expect("cluster health", 0, "cannot restore some times")
	before := c.awaitDelta().Format(time.RFC3339Nano)
	c.run("kv put jobs new")
	c.expect(restore+" --merge --at "+before, 0, "different in the backup: 1 key; --existing overwrite replaces them\n  jobs\n")

	c.pd.kill()
	if err := os.RemoveAll(c.pd.dataDir); err != nil {
		t.Fatal(err)
	}
	c.pd.start()
	to := console{startCluster(t, 1, 1, fewReplicas), c.dir}
	c.expect("cluster health", 6, "lost its data directory")
	c.awaitDelta() // this one may have read the users before
	c.awaitDelta()
	c.follower.stop()
	to.expect(restore+" --users", 0, "applied: namespace shop\napplied: user ann")
}
