package rocks_test

import (
	"bytes"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/miruvor/miruvor/internal/testutil/slowtest"
	"github.com/miruvor/miruvor/kvnode/quarantine"
	"github.com/miruvor/miruvor/kvnode/rocks"
	"github.com/miruvor/miruvor/shard/engine"
)

// The log of these tests has records of equal size, four to a block, so that it
// can be split into files and zeroed at record boundaries.
const (
	recordBytes = 8 << 10
	records     = 12
)

// smallRecord is the size of a record with a value of one byte.
const smallRecord = 7 + 12 + 1 + 1 + 5 + 1 + 1

func recordKey(i int) string { return fmt.Sprintf("key%02d", i) }

func noError(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func gapConfig(dir string) rocks.Config { return rocks.Config{Dir: dir, SpareFamilies: 1} }

func logsOf(t *testing.T, dir string) []string {
	t.Helper()
	logs, err := filepath.Glob(filepath.Join(dir, "*.log"))
	noError(t, err)
	return logs
}

// loggedStore leaves a closed store whose records are only in its log, the first
// ones synced. It returns the path and the content of the log.
func loggedStore(t *testing.T, dir string, synced int) (string, []byte) {
	t.Helper()
	closeEngine(t, open(t, gapConfig(dir)))
	e := open(t, gapConfig(dir))
	const overhead = 7 + 12 + 1 + 1 + len("key00") + 2 // headers, type, key and lengths
	for i := range records {
		put(t, e, engine.Local, recordKey(i), strings.Repeat("v", recordBytes-overhead))
		if i+1 == synced {
			noError(t, e.Sync())
		}
	}
	closeEngine(t, e)
	logs := logsOf(t, dir)
	path := logs[len(logs)-1]
	data, err := os.ReadFile(path)
	noError(t, err)
	if len(data) < records*recordBytes || data[recordBytes+6] != 1 {
		t.Fatalf("the log of %d bytes does not begin with %d records of %d bytes", len(data), records, recordBytes)
	}
	return path, data[:records*recordBytes]
}

// expectPrefix opens the store twice: the verdict must outlive the trimming.
func expectPrefix(t *testing.T, dir string, want int, regressed bool) {
	t.Helper()
	for range 2 {
		e := open(t, gapConfig(dir))
		view, err := e.View(engine.Local)
		noError(t, err)
		for i := range records {
			if _, found, err := view.Get([]byte(recordKey(i))); err != nil || found != (i < want) {
				t.Errorf("record %d: found %v, %v; want the first %d records", i, found, err, want)
			}
		}
		view.Release()
		if err := e.Regressed(); (err != nil) != regressed {
			t.Errorf("Regressed is %v, want %v", err, regressed)
		}
		closeEngine(t, e)
	}
}

func TestRecoveryEndsAtAGapBetweenLogs(t *testing.T) {
	for name, c := range map[string]struct {
		logs         [][2]int // the records of each file, from and to
		synced, want int
	}{
		"no gap":                {logs: [][2]int{{0, 4}, {4, 8}, {8, 12}}, synced: 12, want: 12},
		"first log is short":    {logs: [][2]int{{0, 3}, {4, 8}, {8, 12}}, synced: 3, want: 3},
		"second log is short":   {logs: [][2]int{{0, 4}, {4, 5}, {8, 12}}, want: 5},
		"first log is empty":    {logs: [][2]int{{0, 0}, {4, 12}}},
		"second log is empty":   {logs: [][2]int{{0, 4}, {4, 4}, {8, 12}}, want: 4},
		"last log is empty":     {logs: [][2]int{{0, 4}, {4, 4}}, want: 4},
		"synced record is lost": {logs: [][2]int{{0, 3}, {4, 12}}, synced: 4, want: 3},
	} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			path, data := loggedStore(t, dir, c.synced)
			for i, span := range c.logs {
				noError(t, os.WriteFile(path, data[span[0]*recordBytes:span[1]*recordBytes], 0o600))
				path = filepath.Join(dir, fmt.Sprintf("%06d.log", 1000+i))
			}
			expectPrefix(t, dir, c.want, c.synced > c.want)
		})
	}
}

func TestRecoveryEndsAtZerosInsideALog(t *testing.T) {
	const page, synced = 4 << 10, 2
	for _, offset := range []int{0, page, recordBytes, 2 * recordBytes, 4 * recordBytes, 7 * recordBytes, 11 * recordBytes} {
		t.Run(fmt.Sprint(offset), func(t *testing.T) {
			dir := t.TempDir()
			path, data := loggedStore(t, dir, synced)
			clear(data[offset : offset+page])
			noError(t, os.WriteFile(path, data, 0o600))
			expectPrefix(t, dir, offset/recordBytes, offset/recordBytes < synced)
		})
	}
}

func TestAnObsoleteLogIsNoGap(t *testing.T) {
	dir := t.TempDir()
	path, data := loggedStore(t, dir, records)
	e := open(t, gapConfig(dir))
	put(t, e, engine.Local, "later", "write")
	noError(t, e.Sync())
	closeEngine(t, e)
	noError(t, os.WriteFile(path, data[:recordBytes], 0o600)) // its removal was not synced
	expectPrefix(t, dir, records, false)
}

// switchedStore leaves a store with half of its records in each of two logs.
// Between them an import over a deleted key has flushed a family and taken a
// sequence number that no log has. It returns the older log.
func switchedStore(t *testing.T, dir string, then ...func(*rocks.Engine, *testing.T)) string {
	t.Helper()
	closeEngine(t, open(t, gapConfig(dir)))
	e := open(t, gapConfig(dir))
	defer closeEngine(t, e)
	for i := range records {
		if i == records/2 {
			e.IngestOverTombstone(t)
		}
		put(t, e, engine.Local, recordKey(i), "v")
	}
	logs := logsOf(t, dir)
	if len(logs) < 2 {
		t.Fatalf("the import began no new log: %v", logs)
	}
	for _, step := range then {
		step(e, t)
	}
	return logs[len(logs)-2]
}

func TestTheSequenceNumberOfAnImportIsNoGap(t *testing.T) {
	dir := t.TempDir()
	switchedStore(t, dir)
	expectPrefix(t, dir, records, false)
}

func TestANewManifestChangesNoVerdict(t *testing.T) {
	slowtest.Skip(t)
	whole, short := t.TempDir(), t.TempDir()
	older := switchedStore(t, whole, (*rocks.Engine).RollManifest)
	noError(t, os.CopyFS(short, os.DirFS(whole)))
	expectPrefix(t, whole, records, false)
	noError(t, os.Truncate(filepath.Join(short, filepath.Base(older)), 2*smallRecord))
	expectPrefix(t, short, 2, true)
}

func TestLossBeforeAnEmptyLogIsReported(t *testing.T) {
	for _, left := range []int{0, records / 2, records} {
		dir := t.TempDir()
		closeEngine(t, open(t, gapConfig(dir)))
		e := open(t, gapConfig(dir))
		for i := range records {
			put(t, e, engine.Local, recordKey(i), "v")
		}
		logs := logsOf(t, dir)
		e.FlushAnotherSpace(t)
		noError(t, e.Sync())
		closeEngine(t, e)
		if left < records {
			noError(t, os.Truncate(logs[len(logs)-1], int64(left*smallRecord)))
		}
		expectPrefix(t, dir, left, left < records)
	}
}

func TestALogIsCopiedBeforeItIsCut(t *testing.T) {
	for name, damage := range map[string]func(log []byte){
		"by the gap check": func(log []byte) { clear(log[recordBytes : 2*recordBytes]) },
		"by RocksDB":       func(log []byte) { log[recordBytes+100] ^= 1 },
	} {
		t.Run(name, func(t *testing.T) {
			dataDir := t.TempDir()
			c := gapConfig(filepath.Join(dataDir, "db"))
			c.Quarantine = quarantine.In(dataDir, slog.New(slog.DiscardHandler))
			path, data := loggedStore(t, c.Dir, records)
			damage(data)
			noError(t, os.WriteFile(path, data, 0o600))
			for range 2 { // the second start has nothing to repair
				closeEngine(t, open(t, c))
			}
			sets, err := filepath.Glob(filepath.Join(dataDir, "quarantine", "*"))
			if err != nil || len(sets) != 1 {
				t.Fatalf("the quarantine has %v, want one set: %v", sets, err)
			}
			if kept, err := os.ReadFile(filepath.Join(sets[0], filepath.Base(path))); !bytes.Equal(kept, data) {
				t.Errorf("the copy of %d bytes differs from the log of %d: %v", len(kept), len(data), err)
			}
		})
	}
}

func TestLossInAWALSyncedByAFlushIsReported(t *testing.T) {
	t.Run("short", func(t *testing.T) {
		dir := t.TempDir()
		noError(t, os.Truncate(switchedStore(t, dir), 2*smallRecord))
		expectPrefix(t, dir, 2, true)
	})
	t.Run("removed", func(t *testing.T) {
		dir := t.TempDir()
		noError(t, os.Remove(switchedStore(t, dir)))
		expectPrefix(t, dir, 0, true)
	})
	t.Run("corrupt", func(t *testing.T) {
		dir := t.TempDir()
		noError(t, os.Truncate(switchedStore(t, dir), 2*smallRecord+10))
		if _, err := rocks.Open(gapConfig(dir)); !errors.Is(err, engine.ErrUnusable) {
			t.Fatalf("open: %v, want ErrUnusable", err)
		}
	})
}

func TestTheLogsOfARunningStoreAreNotTrimmed(t *testing.T) {
	dir := t.TempDir()
	c := start(t, holder, dir)
	if word, _, ok := c.said(t); !ok || word != "open" {
		t.Fatalf("the holder did not open the store: %q", word)
	}
	defer c.wait()
	defer c.kill()
	path := filepath.Join(dir, "001000.log")
	noError(t, os.WriteFile(path, make([]byte, 100), 0o600))
	if _, err := rocks.Open(small(dir)); !errors.Is(err, rocks.ErrLocked) {
		t.Fatalf("open: %v, want ErrLocked", err)
	}
	if data, err := os.ReadFile(path); err != nil || len(data) != 100 {
		t.Fatalf("the log has %d bytes of 100: %v", len(data), err)
	}
}
