package rocks_test

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/miruvor/miruvor/kvnode/rocks"
)

// otherProgram names this test binary as built with another version of RocksDB.
const otherProgram = "MIRUVOR_ROCKS_OTHER"

// Two versions of RocksDB take turns on one directory, and each is killed. So each replays the other's
// logs and MANIFEST, and reads its flushed, compacted and ingested tables and its range deletions.
func TestDataMovesBetweenVersionsOfRocksDB(t *testing.T) {
	other := os.Getenv(otherProgram)
	if other == "" {
		t.Skip("needs a build with another RocksDB: make test-newest-rocksdb")
	}
	dir := t.TempDir()
	if c := startProgram(t, other, namer, dir); !c.lines.Scan() || c.lines.Text() == rocks.Version() {
		t.Fatalf("%s has %q, want another version than %q", other, c.lines.Text(), rocks.Version())
	}
	committed := 0
	for _, program := range []string{other, os.Args[0], other, os.Args[0], other} {
		committed = writeOn(t, startProgram(t, program, writer, dir), committed)
	}
	survived(t, dir, committed)
	if tables, _ := filepath.Glob(filepath.Join(dir, "*.sst")); len(tables) == 0 {
		t.Error("the writers made no table files")
	}
}

// writeOn kills a writer after many batches, and returns the number of its last one. The writer has
// compared the data with the script, and must have found all batches up to committed.
func writeOn(t *testing.T, c *child, committed int) int {
	t.Helper()
	const batches = 1000
	defer c.wait()
	for seen := 0; ; {
		word, number, ok := c.said(t)
		switch {
		case !ok && seen < batches:
			t.Fatalf("the writer ended after %d batches", seen)
		case !ok:
			return committed
		case word != "committed":
			continue
		case number <= committed:
			c.kill()
			t.Fatalf("the writer goes on with batch %d, although %d were committed", number, committed)
		}
		committed = number
		seen++
		if seen == batches {
			c.kill()
		}
	}
}
