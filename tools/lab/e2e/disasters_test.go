package e2e

import (
	"bytes"
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

// The steps are those of "A file is damaged" in docs/operations/disasters.md.
func TestEndToEndTheDataAroundADamagedBlockIsSaved(t *testing.T) {
	t.Parallel()
	const keys, keysPerBlock, damagedKey = 5000, 256, "k04000"
	c := startCluster(t, 1, 1, fewReplicas)
	s := c.stores[0]
	c.loadNumbered(keys)
	var value string
	for range 300 {
		value += rand.Text()
	}
	c.ctl("kv", "put", damagedKey, value)
	s.stop()
	s.start() // writes a table file
	c.awaitReadable(damagedKey)
	s.stop()
	table := s.flipBitOf(value)
	s.start()
	c.healthNames("it cannot read all of " + table)

	// This write has to read the block, so its shard stops applying.
	miructl(t, "", c.router.addr, "kv", "put", damagedKey, "v", "--if-absent", "--timeout=5s")
	c.healthNames("the stored data is damaged")
	s.kill()
	s.spec.Args = append(s.spec.Args, "--no-compactions")
	if err := os.Rename(s.logDir, s.logDir+".aside"); err != nil {
		t.Fatal(err)
	}
	s.start()
	c.healthNames("it runs with --no-compactions")
	c.awaitReadable("k00000")

	before := miructl(t, "", c.router.addr, "kv", "scan", "--loose", "--format=jsonl")
	behind := miructl(t, "", c.router.addr, "kv", "scan", "--loose", "--format=jsonl", "--reverse")
	expectText(t, before.err, table)
	expectText(t, behind.err, table)
	saved := strings.Count(before.out+behind.out, `"value":"v"`)
	t.Logf("saved %d of %d keys", saved, keys)
	if saved < keys-keysPerBlock || saved >= keys {
		t.Errorf("want all keys but those of one block")
	}
}

// The steps are those of "Rescue a store by copying its files" in docs/operations/disasters.md.
func TestEndToEndACopiedLogRestoresAcknowledgedWrites(t *testing.T) {
	t.Parallel()
	const keys = 25
	c := planCluster(t, 1, 1, fewReplicas)
	c.pd.spec.Args = append(c.pd.spec.Args, "--raft-log=disk", "--wal-sync=never")
	s, rescued := c.stores[0], t.TempDir()
	s.logBesideData()
	c.begin()

	// The database of before the writes and the log of after them are what a power cut leaves.
	copyDir := func(name string) error {
		return os.CopyFS(filepath.Join(rescued, name), os.DirFS(filepath.Join(s.dataDir, name)))
	}
	err := copyDir("db")
	c.loadNumbered(keys)
	s.kill()
	if err := errors.Join(err, copyDir("raft")); err != nil {
		t.Fatal(err)
	}
	s.replaceFlag("--data-dir", rescued)
	expectText(t, s.refuses(time.Minute), "is a copy", "--copied-raft-log=use")

	s.spec.Args = append(s.spec.Args, "--copied-raft-log=use")
	s.start()
	c.expectNumbered(keys)
}

// loadNumbered writes the keys from k00000 on, each with the value v.
func (c *cluster) loadNumbered(keys int) {
	c.t.Helper()
	var records strings.Builder
	for i := range keys {
		fmt.Fprintf(&records, "k%05d\tv\n", i)
	}
	if got := miructl(c.t, records.String(), c.router.addr, "kv", "load", "-"); got.code != 0 {
		c.t.Fatal(got.err)
	}
}

func (c *cluster) awaitReadable(key string) {
	c.t.Helper()
	eventually(c.t, time.Minute, "a get of "+key, func() error {
		if got := miructl(c.t, "", c.router.addr, "kv", "get", key); got.code != 0 {
			return errors.New(got.err)
		}
		return nil
	})
}

// flipBitOf damages a random value in the table file that holds it, and returns that file.
func (p *process) flipBitOf(value string) string {
	p.t.Helper()
	tables, _ := filepath.Glob(filepath.Join(p.dataDir, "db", "*.sst"))
	for _, table := range tables {
		data, err := os.ReadFile(table)
		if err != nil {
			p.t.Fatal(err)
		}
		for rest := value; len(rest) >= 16; rest = rest[16:] { // compression leaves most parts as they are
			at := bytes.Index(data, []byte(rest[:16]))
			if at < 0 {
				continue
			}
			data[at] ^= 1
			if err := os.WriteFile(table, data, 0o600); err != nil {
				p.t.Fatal(err)
			}
			return table
		}
	}
	p.t.Fatal("no table file has the value")
	return ""
}
