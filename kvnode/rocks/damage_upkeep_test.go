package rocks

import (
	"errors"
	"os"
	"strings"
	"testing"

	"github.com/linxGnu/grocksdb"

	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/shard/engine"
)

const (
	damagedStoreKeys = runKeys + 2000
	// farKey lies well behind the run that the tests delete, in the same file.
	farKey = runKeys + 1000
)

// damagedStore is a store with a damaged block that it has not read yet.
type damagedStore struct {
	*Engine
	t     *testing.T
	space engine.Space
}

func newDamagedStore(t *testing.T, bad int) *damagedStore {
	s := &damagedStore{Engine: opened(t, dataConfig(t)), t: t}
	t.Cleanup(func() { closed(t, s.Engine) })
	s.space = created(t, s.Engine)
	putKeys(t, s.family(), between(0, damagedStoreKeys))
	check(t, s.db.PutCF(s.options.write, s.family().handle, dataKey(bad), blockValue(0)))
	flushed(t, s.family())
	replaceInTables(t, s.config.Dir, damagedBytes(), flipped(damagedBytes()))
	return s
}

// damagedBytes is a part of the damaged value that compression leaves as it is.
func damagedBytes() []byte { return blockValue(0)[1000:1032] }

func (s *damagedStore) family() *family { return s.spaces[s.space] }

func (s *damagedStore) restart() { s.Engine = reopened(s.t, s.Engine, s.config) }

func (s *damagedStore) write() error {
	b := s.NewBatch()
	defer b.Release()
	b.Put(engine.Local, []byte("k"), nil)
	return s.Commit(b, false)
}

func (s *damagedStore) wantDamagedFiles(n int) {
	s.t.Helper()
	if files := s.DamagedFiles(); len(files) != n {
		s.t.Errorf("damaged files: %v, want %d", files, n)
	}
}

func TestKnownDamageIsNotCompacted(t *testing.T) {
	for by, find := range map[string]func(*damagedStore){
		"a get":      func(s *damagedStore) { s.family().Get(dataKey(farKey)) },
		"gets":       func(s *damagedStore) { s.family().GetMany(between(farKey, farKey+1), func(int, []byte, bool) {}) },
		"a key scan": func(s *damagedStore) { s.beginKeyScans(); runUpkeep(s.Engine) },
		"a compaction before the start": func(s *damagedStore) {
			putKeys(s.t, s.family(), between(0, 1))
			s.family().compact(grocksdb.Range{}, grocksdb.KForce)
			s.write()
			s.restart()
		},
	} {
		t.Run(by, func(t *testing.T) {
			s := newDamagedStore(t, farKey)
			find(s)
			s.wantDamagedFiles(1)
			intact := s.spaces[created(t, s.Engine)]
			for _, f := range []*family{s.family(), intact} {
				putKeys(t, f, between(0, 1))
				flushed(t, intact)
				deleteKeys(t, f, between(0, runKeys))
			}
			runUpkeep(s.Engine)
			check(t, s.write())
			wantTombstones(t, intact, 0)
		})
	}
}

func TestARepairedFileIsNotReported(t *testing.T) {
	s := newDamagedStore(t, farKey)
	s.family().Get(dataKey(farKey))
	s.restart()
	s.wantDamagedFiles(1)
	replaceInTables(t, s.config.Dir, flipped(damagedBytes()), damagedBytes())
	s.restart()
	s.wantDamagedFiles(0)
}

func TestADroppedFamilyWithDamageIsRemoved(t *testing.T) {
	for where, bad := range map[string]int{"in its last block": damagedStoreKeys - 1, "elsewhere": farKey} {
		t.Run(where, func(t *testing.T) {
			s := newDamagedStore(t, bad)
			file := tableOf(t, s.Engine, name(s.family().number))
			check(t, s.DropSpace(s.space))
			recycleAll(t, s.Engine)
			s.write() // fails if the compaction was the first to read the block
			s.restart()
			recycleAll(t, s.Engine)
			check(t, s.refillOrRemove())
			check(t, s.write())
			awaitRemoval(t, file)
		})
	}
}

func TestADamagedStoreRunsWithoutCompactions(t *testing.T) {
	s := newDamagedStore(t, farKey)
	s.config.NoCompactions = true
	s.restart()
	deleteKeys(t, s.family(), between(0, runKeys))
	s.compactTombstones(&budget{})
	for range 40 { // RocksDB would compact at 4 files, and stop writes at 36
		putKeys(t, s.family(), between(0, 1))
		flushed(t, s.family())
	}
	check(t, s.write())

	check(t, s.db.SetOptionsCF(s.family().handle, []string{"disable_auto_compactions"}, []string{"false"}))
	waittest.Until(t, "a compaction fails", func() bool { return s.property("rocksdb.background-errors") > 0 })
	if err := s.write(); err == nil || errors.Is(err, engine.ErrDamaged) || !strings.Contains(err.Error(), "start the store again") {
		t.Errorf("a write: %v, want the remedy, and not the error of a read", err)
	}
}

func TestAFailedCompactionCostsOneRestartAndOneSpace(t *testing.T) {
	s := newDamagedStore(t, farKey)
	fillLevel0 := func(f *family, files int) {
		for range files {
			putKeys(t, f, between(0, 1))
			flushed(t, f)
		}
	}
	s.config.NoCompactions = true
	s.restart()
	fillLevel0(s.family(), level0Files)
	s.config.NoCompactions = false
	s.restart()
	waittest.Until(t, "the compaction of the start fails", func() bool { return s.write() != nil })

	s.restart()
	if spaces := s.DamagedSpaces(); len(spaces) != 1 || !errors.Is(spaces[s.space], engine.ErrDamaged) {
		t.Fatalf("damaged spaces: %v, want space %d", spaces, s.space)
	}
	in, err := s.Import()
	check(t, err)
	check(t, in.Add(dataKey(0), nil))
	rebuilt, err := in.Finish()
	check(t, err)
	fillLevel0(s.spaces[rebuilt], level0Files)
	waittest.Until(t, "the other space is compacted", func() bool {
		return s.db.GetPropertyCF("rocksdb.num-files-at-level0", s.spaces[rebuilt].handle) == "0"
	})

	file := s.DamagedFiles()[0]
	check(t, s.DropSpace(s.space))
	s.wantDamagedFiles(0)
	check(t, s.removeDamaged())
	awaitRemoval(t, file)
	check(t, s.write())
}

func awaitRemoval(t *testing.T, file string) {
	waittest.Until(t, "the file is gone", func() bool {
		_, err := os.Stat(file)
		return errors.Is(err, os.ErrNotExist)
	})
}
