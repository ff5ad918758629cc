package rocks_test

import (
	"errors"
	"fmt"
	"os"
	"testing"

	"github.com/miruvor/miruvor/kvnode/rocks"
	"github.com/miruvor/miruvor/shard/engine"
)

// RocksDB opens without an error when its WAL lost synced writes. The sync mark reveals the
// loss until the next sync.
func TestLossOfSyncedWritesIsDetected(t *testing.T) {
	dir := t.TempDir()
	e := open(t, small(dir))
	for i := range 100 {
		put(t, e, engine.Local, fmt.Sprint("key", i), "v")
	}
	if err := e.Sync(); err != nil {
		t.Fatal(err)
	}
	closeEngine(t, e)

	e = open(t, small(dir))
	if err := e.Regressed(); err != nil {
		t.Fatalf("nothing is gone, and: %v", err)
	}
	put(t, e, engine.Local, "one", "more")
	if err := e.Sync(); err != nil {
		t.Fatal(err)
	}
	closeEngine(t, e)
	if err := each(dir, "*.log", func(path string) error { return os.Truncate(path, 0) }); err != nil {
		t.Fatal(err)
	}

	for range 2 {
		e = open(t, small(dir))
		if err := e.Regressed(); !errors.Is(err, rocks.ErrRegressed) {
			t.Fatalf("the log was cut behind the last sync, and Regressed says %v", err)
		}
		closeEngine(t, e)
	}
	e = open(t, small(dir))
	if err := e.Sync(); err != nil {
		t.Fatal(err)
	}
	closeEngine(t, e)
	e = open(t, small(dir))
	defer closeEngine(t, e)
	if err := e.Regressed(); err != nil {
		t.Fatalf("after a sync: %v", err)
	}
}
