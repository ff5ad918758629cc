package e2e

import (
	"crypto/rand"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"
)

func TestEndToEndDamagedFilesHealOnceThatIsSafe(t *testing.T) {
	t.Parallel()
	const keys = 100
	c := startCluster(t, 3, 2, fewReplicas)
	other, victim := c.stores[1], c.stores[2]
	for _, id := range []string{"1", "2", "3"} {
		c.ctl("store", "label", id, "zone=of-store-"+id)
	}
	c.loadNumbered(keys)

	// No request reads this block. The engine finds the damage when it counts keys.
	var value string
	for range 300 {
		value += rand.Text()
	}
	c.ctl("kv", "put", "cold", value)
	eventually(t, time.Minute, "the victim to apply the write", func() error {
		logs, _ := filepath.Glob(filepath.Join(victim.dataDir, "db", "*.log"))
		text, _ := os.ReadFile(slices.Max(logs))
		return lacksText(string(text), "cold")
	})
	victim.kill()
	victim.start()
	eventually(t, time.Minute, "the start to write table files", victim.ready)
	victim.kill()
	table := victim.flipBitOf(value)
	victim.start()
	awaitNoFile(t, table)
	c.awaitHealthy()

	other.kill()
	victim.makeUnusable()
	expectText(t, victim.refuses(time.Minute), "no CURRENT file", "the store was not replaced", "shard 1")
	c.healthNames("is not replaced yet because shard 1")

	other.start()
	c.awaitReplacement(victim)
	expectText(t, c.ctl("store", "get", "4"), "of-store-3")
	other.kill()
	c.expectNumbered(keys)
}

// awaitReplacement restarts a store as a supervisor does, until a new one has all its replicas.
func (c *cluster) awaitReplacement(p *process) {
	c.t.Helper()
	p.startSuccessor()
	c.awaitHealthy()
	awaitNoFile(c.t, filepath.Join(p.dataDir, "set-aside*"))
}

// startSuccessor restarts a store with an unusable directory until it runs as a new store.
func (p *process) startSuccessor() {
	p.t.Helper()
	eventually(p.t, 2*time.Minute, "the placement driver to agree", func() error {
		return lacksText(p.refuses(time.Minute), "it joins as a new store")
	})
	p.start()
}

func awaitNoFile(t *testing.T, pattern string) {
	t.Helper()
	eventually(t, time.Minute, "the damaged files to be deleted", func() error {
		if left, _ := filepath.Glob(pattern); len(left) > 0 {
			return errors.New(left[0] + " exists")
		}
		return nil
	})
}
