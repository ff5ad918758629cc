package rocks

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/miruvor/miruvor/internal/disk/diskspace"
	"github.com/miruvor/miruvor/internal/testutil/fsynctest"
	"github.com/miruvor/miruvor/shard/engine"
)

// withEngine runs a test on an engine in the directory "data/db". The engine has no background loops, whose syncs
// could hide a missing one.
func withEngine(t *testing.T, body func(*fsynctest.Disk, *Engine)) {
	fsynctest.Run(t, func(disk *fsynctest.Disk) {
		e := opened(t, Config{Dir: disk.Path("data/db"), SpareFamilies: 2})
		defer closed(t, e)
		body(disk, e)
	})
}

// liveLogs matches the write-ahead logs. RocksDB may archive an old one at any time.
const liveLogs = "data/db/*.log"

func commitValue(t *testing.T, e *Engine, value string, sync bool) {
	t.Helper()
	b := e.NewBatch()
	defer b.Release()
	b.Put(engine.Local, []byte("key"), []byte(value))
	check(t, e.Commit(b, sync))
}

func TestOpenSyncsANewDatabase(t *testing.T) {
	withEngine(t, func(disk *fsynctest.Disk, _ *Engine) {
		// One of RocksDB's own threads writes the table file, which holds the format version.
		disk.WantDurable("data/db.synced", "data/db/CURRENT", "data/db/MANIFEST-*", "data/db/*.sst", "data/db/"+checksumName)
	})
}

func TestSyncsOfCommitsReachTheKernel(t *testing.T) {
	withEngine(t, func(disk *fsynctest.Disk, e *Engine) {
		empty := e.NewBatch()
		defer empty.Release()
		for _, c := range []struct {
			name string
			sync func()
		}{
			{"Sync", func() { check(t, e.Sync()) }},
			{"a synced commit", func() { commitValue(t, e, "other", true) }},
			{"a synced commit of an empty batch", func() { check(t, e.Commit(empty, true)) }},
		} {
			value := "committed before " + c.name
			commitValue(t, e, value, false)
			if disk.Keeps(liveLogs, value) {
				t.Error("a commit without a sync has synced")
			}
			c.sync()
			if !disk.Keeps(liveLogs, value) {
				t.Errorf("a power failure after %s loses an earlier commit", c.name)
			}
		}
	})
}

func TestTheMarkIsSyncedAfterTheLog(t *testing.T) {
	withEngine(t, func(disk *fsynctest.Disk, e *Engine) {
		commitValue(t, e, "value", false)
		disk.Settle()
		check(t, e.Sync())
		disk.WantDurable("data/db.synced")
		disk.WantSyncs(liveLogs, "data/db.synced")
	})
}

func TestDropSpaceSyncsItsRecord(t *testing.T) {
	withEngine(t, func(disk *fsynctest.Disk, e *Engine) {
		s := created(t, e)
		check(t, e.DropSpace(s))
		if !disk.Keeps(liveLogs, droppedMark) {
			t.Error("a power failure brings the dropped space back")
		}
	})
}

func TestAnImportSyncsItsSpaceBeforeItAddsItsTables(t *testing.T) {
	withEngine(t, func(disk *fsynctest.Disk, e *Engine) {
		disk.Settle()
		in, err := e.Import()
		check(t, err)
		check(t, in.Add([]byte("key"), []byte("value")))
		_, err = in.Finish()
		check(t, err)
		disk.WantDurable("data/db/*.sst", "data/db/MANIFEST-*")
		disk.WantSyncs(liveLogs, "data/db/MANIFEST-*")
	})
}

func TestTheManifestIsSyncedBeforeItsChecksum(t *testing.T) {
	withEngine(t, func(disk *fsynctest.Disk, e *Engine) {
		disk.Settle()
		check(t, new(manifestRecorder).record(e.config.Dir))
		disk.WantDurable("data/db/" + checksumName)
		disk.WantSyncs("data/db/MANIFEST-*", "data/db/"+checksumName+".tmp")
	})
}

func TestOpenSyncsTheLogsOfTheLastProcessBeforeItFlushes(t *testing.T) {
	fsynctest.Run(t, func(disk *fsynctest.Disk) {
		c := Config{Dir: disk.Path("data/db"), SpareFamilies: 2}
		e := opened(t, c)
		commitValue(t, e, "value", false)
		logs, err := filepath.Glob(disk.Path(liveLogs))
		check(t, err)
		closed(t, e)
		disk.Settle()
		closed(t, opened(t, c))
		disk.WantSyncs("data/db/"+filepath.Base(logs[len(logs)-1]), "data/db/*.sst")
	})
}

func TestTheNamesOfArchivedLogsAreSynced(t *testing.T) {
	withEngine(t, func(disk *fsynctest.Disk, e *Engine) {
		check(t, os.MkdirAll(disk.Path("data/db/archive"), 0o700))
		disk.Settle()
		check(t, os.WriteFile(disk.Path("data/db/archive/999999.log"), nil, 0o600))
		e.config.measure = roomyDisk
		e.prune(time.Now())
		disk.WantNames("data/db/archive/999999.log")
	})
}

func roomyDisk(string) (diskspace.Space, error) {
	return diskspace.Space{FreeBytes: 1 << 50, CapacityBytes: 1 << 50}, nil
}

// Some file systems allocate the space of a write only when it is synced.
func TestAWrittenBallastIsSynced(t *testing.T) {
	fsynctest.Run(t, func(disk *fsynctest.Disk) {
		b := ballast{config: &Config{Dir: disk.Path(".")}, fallocate: func(int, uint32, int64, int64) error { return unix.EOPNOTSUPP }}
		check(t, b.grow(0, 4096))
		disk.WantSyncs("BALLAST")
	})
}
