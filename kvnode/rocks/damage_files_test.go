package rocks

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/miruvor/miruvor/internal/testutil/slowtest"
	"github.com/miruvor/miruvor/shard/engine"
)

// cost is what a fault in a file takes from a store. The store heals each of them.
type cost string

const (
	costsNothing cost = "nothing"
	costsSpace   cost = "one space"
	costsCommits cost = "the last commits"
	costsStore   cost = "the store"
)

func TestEveryFaultInEveryFileIsHarmlessOrNoticed(t *testing.T) {
	slowtest.Skip(t)
	faults := []struct {
		name   string
		change func([]byte) []byte // nil deletes the file
	}{
		{"early bit", func(b []byte) []byte { b[min(10, len(b)-1)] ^= 1; return b }},
		{"last bit", func(b []byte) []byte { b[len(b)-1] ^= 1; return b }},
		{"last byte cut", func(b []byte) []byte { return b[:len(b)-1] }},
		{"half cut", func(b []byte) []byte { return b[:len(b)/2] }},
		{"emptied", func([]byte) []byte { return nil }},
		{"deleted", nil},
	}
	original := t.TempDir()
	e, spaces := filledEngine(t, original)
	table := func(family string) string { return "db/" + filepath.Base(tableOf(t, e, family)) }
	files := []struct {
		kind, pattern    string
		earlyBit, others cost
	}{
		{"table of a replica", table(name(e.spaces[spaces[1]].number)), costsSpace, costsStore},
		{"table of the store", table(localName), costsStore, costsStore},
		{"table of the engine", table(ownName), costsStore, costsStore},
		{"write-ahead log", "db/*.log", costsCommits, costsCommits},
		{"MANIFEST", "db/MANIFEST-*", costsStore, costsStore},
		{"CURRENT", "db/CURRENT", costsStore, costsStore},
		{"OPTIONS", "db/OPTIONS-*", costsNothing, costsNothing},
		{"IDENTITY", "db/IDENTITY", costsNothing, costsNothing},
		{"CHECKSUM", "db/CHECKSUM", costsNothing, costsNothing},
		{"sync mark", "db.synced", costsNothing, costsNothing},
	}
	closed(t, e)
	for _, file := range files {
		for i, fault := range faults {
			t.Run(file.kind+"/"+fault.name, func(t *testing.T) {
				dir := t.TempDir()
				check(t, os.CopyFS(dir, os.DirFS(original)))
				changeNewest(t, filepath.Join(dir, file.pattern), fault.change)
				want := file.others
				if i == 0 {
					want = file.earlyBit
				}
				for start := range 2 {
					if got := costAtStart(t, dir, spaces); got != want {
						t.Fatalf("at start %d it costs %s, want %s", start+1, got, want)
					}
				}
			})
		}
	}
}

func TestOnlyErrorsAboutStoredDataAreDamage(t *testing.T) {
	e := opened(t, Config{Dir: t.TempDir(), SpareFamilies: 1})
	defer closed(t, e)
	for text, want := range map[string]bool{
		"IO error: While pread offset 0 len 4096: /db/000012.sst: Input/output error":                                       true,
		"IO error: While open a file for random read: /db/000012.sst: Input/output error":                                   true,
		"IO error: No such file or directory: While open a file for random read: /db/000012.sst: No such file or directory": true,
		"Corruption: bad entry in block": true,
		"IO error: While open a file for random read: /db/000012.sst: Too many open files": false,
		"IO error: While appending to file: /db/000012.sst: Input/output error":            false,
	} {
		s := created(t, e)
		err := e.spaces[s].readFault("get", errors.New(text))
		if listed := e.DamagedSpaces()[s] != nil; errors.Is(err, engine.ErrDamaged) != want || listed != want {
			t.Errorf("%v: listed %v, want %v", err, listed, want)
		}
	}
}

func configIn(dir string) Config { return Config{Dir: filepath.Join(dir, "db"), SpareFamilies: 1} }

// filledEngine gives each space key 0 in a table and key 1 in the write-ahead log. The last space
// is imported, so only the last record of the MANIFEST knows of its table.
func filledEngine(t *testing.T, dir string) (*Engine, []engine.Space) {
	e := opened(t, configIn(dir))
	spaces := []engine.Space{engine.Local, created(t, e)}
	putInAll := func(key int) {
		for _, s := range spaces {
			check(t, e.db.PutCF(e.options.write, e.spaces[s].handle, dataKey(key), blockValue(key)))
		}
	}
	putInAll(0)
	e = reopened(t, e, configIn(dir))
	in, err := e.Import()
	check(t, err)
	check(t, in.Add(dataKey(0), blockValue(0)))
	imported, err := in.Finish()
	check(t, err)
	spaces = append(spaces, imported)
	putInAll(1)
	check(t, e.Sync())
	return e, spaces
}

// costAtStart opens the store and reads all that filledEngine wrote.
func costAtStart(t *testing.T, dir string, spaces []engine.Space) cost {
	e, err := openWithoutLoops(configIn(dir))
	if errors.Is(err, engine.ErrUnusable) {
		return costsStore
	}
	check(t, err)
	defer closed(t, e)
	if e.Regressed() != nil {
		return costsCommits
	}
	for _, s := range spaces {
		for key := range 2 {
			value, _, err := e.spaces[s].Get(dataKey(key))
			if errors.Is(err, engine.ErrUnusable) {
				return costsStore
			}
			if !errors.Is(err, engine.ErrDamaged) && !bytes.Equal(value, blockValue(key)) {
				t.Fatalf("key %d of space %d is lost unnoticed: %v", key, s, err)
			}
		}
	}
	created(t, e) // it still writes
	return []cost{costsNothing, costsSpace}[len(e.DamagedSpaces())]
}

func changeNewest(t *testing.T, pattern string, change func([]byte) []byte) {
	paths, err := filepath.Glob(pattern)
	check(t, err)
	path := slices.Max(paths)
	if change == nil {
		check(t, os.Remove(path))
		return
	}
	data, err := os.ReadFile(path)
	check(t, err)
	check(t, os.WriteFile(path, change(data), 0o600))
}

func tableOf(t *testing.T, e *Engine, family string) string {
	for _, file := range e.db.GetLiveFilesMetaData() {
		if file.ColumnFamilyName == family {
			return filepath.Join(e.config.Dir, file.Name)
		}
	}
	t.Fatalf("column family %s has no table", family)
	return ""
}

// RocksDB goes on reading through its descriptor, but would not open again.
func TestATableThatIsDeletedUnderARunningStoreCostsOneSpace(t *testing.T) {
	dir := t.TempDir()
	e, spaces := filledEngine(t, dir)
	f := e.spaces[spaces[1]]
	check(t, os.Remove(tableOf(t, e, name(f.number))))
	if err := f.CheckFiles(nil, nil); !errors.Is(err, engine.ErrDamaged) {
		t.Errorf("the check: %v, want ErrDamaged", err)
	}
	check(t, e.DropSpace(spaces[1]))
	check(t, e.removeDamaged())
	closed(t, e)
	if got := costAtStart(t, dir, slices.Delete(spaces, 1, 2)); got != costsNothing {
		t.Errorf("the next start costs %s", got)
	}
}

// The store's catalogue may go back to the dropped space too, and must not find other data in it.
func TestALostLogDoesNotBringBackASpaceWhoseFamilyWasEmptied(t *testing.T) {
	dir := t.TempDir()
	e, spaces := filledEngine(t, dir)
	check(t, e.DropSpace(spaces[1]))
	recycleAll(t, e)
	closed(t, e)
	logs, err := filepath.Glob(filepath.Join(dir, "db", "*.log"))
	check(t, err)
	for _, log := range logs {
		check(t, os.Truncate(log, 0))
	}
	e = opened(t, configIn(dir))
	defer closed(t, e)
	if slices.Contains(e.Spaces(), spaces[1]) {
		t.Errorf("space %d is back without its data", spaces[1])
	}
}

func TestADamagedImportDoesNotCondemnTheLiveTableOfTheSameName(t *testing.T) {
	e := opened(t, configIn(t.TempDir()))
	defer closed(t, e)
	staged := filepath.Join(e.staged(), "1", filepath.Base(tableOf(t, e, ownName)))
	check(t, os.MkdirAll(filepath.Dir(staged), 0o700))
	check(t, os.WriteFile(staged, []byte("cut short"), 0o600))
	err := e.ingest(created(t, e), []string{staged}, &keyCount{})
	if err == nil || !contains(err, "Corruption") || !contains(err, staged) {
		t.Fatalf("the import: %v, want a corruption of %s", err, staged)
	}
	check(t, e.writable())
}
