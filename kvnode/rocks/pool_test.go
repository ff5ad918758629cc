package rocks

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/linxGnu/grocksdb"

	"github.com/miruvor/miruvor/shard/engine"
)

func TestSparesAreFreeAgainAfterARestart(t *testing.T) {
	c := Config{Dir: t.TempDir(), SpareFamilies: 3}
	e := opened(t, c)
	created(t, e)
	want := numbers(e.spares)
	for range 3 {
		e = reopened(t, e, c)
		if made, err := e.refill(); made != 0 || err != nil {
			t.Fatalf("made %d families more, nothing was taken", made)
		}
	}
	// The start after the space was taken made one more, once.
	if got := numbers(e.spares); len(got) != len(want)+1 || got[0] != want[0] {
		t.Fatalf("spares %v, before the restarts %v", got, want)
	}
	closed(t, e)
}

func TestCreateTakesASpareAndMakesAllWhenNoneIsLeft(t *testing.T) {
	e := opened(t, Config{Dir: t.TempDir(), SpareFamilies: 3, MaxFamilies: 8})
	defer closed(t, e)
	last := engine.Local
	for i, want := range []int{2, 1, 0, 2, 1, 0, 1, 0} { // the limit leaves room for two in the end
		s := created(t, e)
		if s <= last || len(e.spares) != want {
			t.Fatalf("creation %d: space %d after %d, %d spares, want %d", i, s, last, len(e.spares), want)
		}
		last = s
	}
	importRecords(t, e, 1)
	if len(e.spares) != 0 {
		t.Errorf("an import beyond the limit left %d spares", len(e.spares))
	}
}

func TestARefillWritesTheOptionsOnce(t *testing.T) {
	const spares = 8
	e := opened(t, Config{Dir: t.TempDir(), SpareFamilies: spares})
	defer closed(t, e)
	for range spares {
		created(t, e)
	}
	// RocksDB keeps the two newest files.
	options := func() []string {
		files, err := filepath.Glob(filepath.Join(e.config.Dir, "OPTIONS-*"))
		check(t, err)
		return files
	}
	before := slices.Max(options())
	if made, err := e.refill(); made != spares || err != nil {
		t.Fatalf("refill made %d, %v, want %d", made, err, spares)
	}
	if after := options(); len(after) != 2 || after[0] != before {
		t.Errorf("files %v, want %s and one more", after, before)
	}
}

func TestFamiliesMadeBeforeAFailureBecomeSpares(t *testing.T) {
	c := Config{Dir: t.TempDir(), SpareFamilies: 4}
	e := opened(t, c)
	for range c.SpareFamilies {
		fill(t, e, created(t, e))
	}
	spaces, next := e.Spaces(), e.serial+1
	obstacle, err := e.createFamiliesSingly([]string{name(next + 2)})
	check(t, err)
	obstacle[0].Destroy()

	if _, err := e.CreateSpace(); err == nil || !strings.Contains(err.Error(), "already exists") {
		t.Fatalf("create: %v, want RocksDB's refusal of the third family", err)
	}
	if got := numbers(e.spares); !slices.Equal(got, []uint32{next, next + 1}) {
		t.Errorf("spares %v, want the two from %d on", got, next)
	}
	if err := e.Sync(); err == nil {
		t.Error("the engine writes after the failure")
	}

	e = reopened(t, e, c)
	defer closed(t, e)
	if got := numbers(e.spares); !slices.Equal(got, []uint32{next, next + 1, next + 2, next + 3}) {
		t.Errorf("spares %v after a restart, want the four from %d on", got, next)
	}
	if got := e.Spaces(); !slices.Equal(got, spaces) {
		t.Errorf("spaces %v, want %v", got, spaces)
	}
	fill(t, e, created(t, e))
}

// A power cut may take any end of the write-ahead log that was not synced.
func TestNoRecordOutlivesTheMarkOfItsSpace(t *testing.T) {
	c := Config{Dir: t.TempDir(), SpareFamilies: 1}
	e := opened(t, c)
	s := created(t, e)
	fill(t, e, engine.Local, s)
	closed(t, e)
	logs, err := filepath.Glob(filepath.Join(c.Dir, "*.log"))
	check(t, err)
	whole, err := os.Stat(slices.Max(logs))
	check(t, err)

	for _, cut := range []struct {
		length   int64
		spaces   int
		recorded bool
	}{{0, 0, false}, {whole.Size() - 1, 1, false}, {whole.Size(), 1, true}} {
		after := Config{Dir: t.TempDir(), SpareFamilies: 1}
		check(t, os.CopyFS(after.Dir, os.DirFS(c.Dir)))
		check(t, os.Truncate(filepath.Join(after.Dir, whole.Name()), cut.length))
		e := opened(t, after)
		_, recorded, err := e.spaces[engine.Local].Get([]byte("k0"))
		check(t, errors.Join(err, e.Regressed()))
		if e.spaceCount() != cut.spaces || recorded != cut.recorded {
			t.Errorf("spaces %v, recorded %v, want %+v", e.Spaces(), recorded, cut)
		}
		closed(t, e)
	}
}

// In the first format a space had its family's number, and only the newest family showed which
// numbers were used.
func TestFirstFormatStoreIsMigrated(t *testing.T) {
	c := Config{Dir: t.TempDir(), SpareFamilies: 2}
	e := opened(t, c)
	number := e.spares[0].number
	for key, value := range map[string]string{formatKey: "1", string(markOf(number)): ""} {
		if err := e.db.PutCF(e.options.sync, e.own.handle, []byte(key), []byte(value)); err != nil {
			t.Fatal(err)
		}
	}
	e = reopened(t, e, c)
	defer closed(t, e)
	if got := e.Spaces(); !slices.Equal(got, []engine.Space{engine.Local, engine.Space(number)}) {
		t.Fatalf("spaces %v, want %d", got, number)
	}
	if s := created(t, e); s <= engine.Space(number) {
		t.Fatalf("space %d is given after %d", s, number)
	}
	if value, _, err := e.own.Get([]byte(formatKey)); string(value) != "2" || err != nil {
		t.Errorf("format %q, %v", value, err)
	}
}

func TestNoSparesBeyondTheLimit(t *testing.T) {
	e := opened(t, Config{Dir: t.TempDir(), MaxFamilies: 2, SpareFamilies: 10})
	defer closed(t, e)
	if n := len(e.spares); n != 2 {
		t.Fatalf("%d spares to give away, want 2", n)
	}
	created(t, e)
	created(t, e)
	if _, err := e.CreateSpace(); !errors.Is(err, engine.ErrSpaceLimit) {
		t.Fatalf("third space: %v, want ErrSpaceLimit", err)
	}
	if made, err := e.refill(); made != 0 || err != nil {
		t.Fatalf("refill made %d, %v, want none", made, err)
	}
}

// Until a flush, a space's mark is only in the WAL. If it is lost while keys survive in a
// table file, the space must not be reused.
func TestFamilyWithKeysIsInUseEvenWithoutAMark(t *testing.T) {
	c := Config{Dir: t.TempDir(), SpareFamilies: 2}
	e := opened(t, c)
	s := created(t, e)
	b := e.NewBatch()
	b.Put(s, []byte("k"), nil)
	if err := e.Commit(b, false); err != nil {
		t.Fatal(err)
	}
	b.Release()
	number := e.spaces[s].number
	if err := e.unmark(number); err != nil {
		t.Fatal(err)
	}
	e = reopened(t, e, c)
	defer closed(t, e)
	found := engine.Space(number)
	if !slices.Equal(e.Spaces(), []engine.Space{engine.Local, found}) {
		t.Fatalf("spaces %v, want %d among them", e.Spaces(), found)
	}
	if again := created(t, e); again == s || again == found || e.spaces[again].number == number {
		t.Fatalf("space %d of family %d was given again", again, e.spaces[again].number)
	}
}

// A crash between dropping a family and deleting its mark orphans the mark.
func TestOrphanedMarksAreRemoved(t *testing.T) {
	c := Config{Dir: t.TempDir()}
	e := opened(t, c)
	if err := e.db.PutCF(e.options.sync, e.own.handle, markOf(4711), nil); err != nil {
		t.Fatal(err)
	}
	e = reopened(t, e, c)
	defer closed(t, e)
	if !slices.Equal(e.Spaces(), []engine.Space{engine.Local}) {
		t.Fatalf("spaces %v, want the local one", e.Spaces())
	}
	if marks, err := e.marks(); len(marks) != 0 || err != nil {
		t.Fatalf("marks %v, %v, want none", marks, err)
	}
}

func TestNewerFormatIsRefused(t *testing.T) {
	c := Config{Dir: t.TempDir()}
	e := opened(t, c)
	if err := e.db.PutCF(e.options.sync, e.own.handle, []byte(formatKey), []byte("3")); err != nil {
		t.Fatal(err)
	}
	closed(t, e)
	if _, err := Open(c); !errors.Is(err, ErrNewerFormat) {
		t.Fatalf("open: %v, want ErrNewerFormat", err)
	}
}

func TestAnUnknownFamilyIsRefused(t *testing.T) {
	c := Config{Dir: t.TempDir()}
	e := opened(t, c)
	h, err := e.db.CreateColumnFamily(e.options.db, "from-the-future")
	if err != nil {
		t.Fatal(err)
	}
	h.Destroy()
	closed(t, e)
	if _, err := Open(c); !errors.Is(err, ErrNewerFormat) {
		t.Fatalf("open: %v, want ErrNewerFormat", err)
	}
}

func TestMissingRecordsAreDamage(t *testing.T) {
	c := Config{Dir: t.TempDir()}
	e := opened(t, c)
	if err := e.db.DeleteCF(e.options.sync, e.own.handle, []byte(formatKey)); err != nil {
		t.Fatal(err)
	}
	closed(t, e)
	if _, err := Open(c); !errors.Is(err, engine.ErrUnusable) {
		t.Fatalf("open: %v, want ErrUnusable", err)
	}
}

func TestWritesFailAfterAFault(t *testing.T) {
	e := opened(t, Config{Dir: t.TempDir()})
	defer closed(t, e)
	fault := e.fail("commit", errors.New("IO error: No space left on device: 000004.log"))
	if !errors.Is(fault, ErrDiskFull) {
		t.Fatalf("fault %v, want ErrDiskFull", fault)
	}
	_, create := e.CreateSpace()
	_, refill := e.refill()
	b := e.NewBatch()
	defer b.Release()
	for doing, err := range map[string]error{
		"commit": e.Commit(b, false), "sync": e.Sync(), "create": create, "drop": e.DropSpace(1), "refill": refill,
	} {
		if !errors.Is(err, ErrDiskFull) {
			t.Errorf("%s after a fault: %v, want the fault", doing, err)
		}
	}
	if _, _, err := e.own.Get([]byte(formatKey)); err != nil {
		t.Errorf("reads go on after a fault: %v", err)
	}
}

func TestNoFamilyIsFlushedAfterAFault(t *testing.T) {
	e, f := withSpace(t)
	b := e.NewBatch()
	defer b.Release()
	b.Put(e.Spaces()[0], dataKey(1), nil)
	check(t, e.Commit(b, false))
	_ = e.fail("commit", errors.New("IO error: No space left on device: While fdatasync: 000004.log"))

	o := grocksdb.NewDefaultFlushOptions()
	defer o.Destroy()
	if err := e.db.FlushCF(f.handle, o); err == nil || f.property("rocksdb.total-sst-files-size") > 0 {
		t.Fatalf("the family was flushed: %v", err)
	}
}

// opened returns a store whose families the test alone tends.
func opened(t *testing.T, c Config) *Engine {
	t.Helper()
	e, err := openWithoutLoops(c)
	if err != nil {
		t.Fatal(err)
	}
	return e
}

func closed(t testing.TB, e *Engine) {
	t.Helper()
	if err := e.Close(); err != nil {
		t.Fatal(err)
	}
}

func reopened(t *testing.T, e *Engine, c Config) *Engine {
	t.Helper()
	closed(t, e)
	return opened(t, c)
}

func created(t *testing.T, e *Engine) engine.Space {
	t.Helper()
	s, err := e.CreateSpace()
	if err != nil {
		t.Fatal(err)
	}
	return s
}

func numbers(families []*family) []uint32 {
	var n []uint32
	for _, f := range families {
		n = append(n, f.number)
	}
	return n
}
