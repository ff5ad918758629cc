package rocks

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/miruvor/miruvor/shard/engine"
)

func TestCheckFilesFindsDamageThatReadsDoNotMeet(t *testing.T) {
	damages := map[string]func(t *testing.T, dir, table string){
		"flipped bit": func(t *testing.T, dir, _ string) { replaceInTables(t, dir, blockValue(1), flipped(blockValue(1))) },
		"truncated":   func(t *testing.T, _, table string) { check(t, os.Truncate(table, 1000)) },
		"emptied":     func(t *testing.T, _, table string) { check(t, os.Truncate(table, 0)) },
		"deleted":     func(t *testing.T, _, table string) { check(t, os.Remove(table)) },
	}
	for name, damage := range damages {
		t.Run(name, func(t *testing.T) {
			e := opened(t, Config{Dir: t.TempDir(), SpareFamilies: 2})
			defer closed(t, e)
			space, other := created(t, e), created(t, e)
			f := e.spaces[space]
			check(t, e.db.PutCF(e.options.write, f.handle, dataKey(1), blockValue(1)))
			flushed(t, f)
			_, _, err := f.Get(dataKey(1))
			check(t, err)
			check(t, f.CheckFiles(nil, nil))

			damage(t, e.config.Dir, f.tablesBeginningIn(nil, nil)[0])
			_, _, err = f.Get(dataKey(1)) // from the block cache
			check(t, err)
			check(t, errors.Join(f.CheckFiles(nil, dataKey(1)), f.CheckFiles(dataKey(2), nil), e.spaces[other].CheckFiles(nil, nil)))
			if err := f.CheckFiles(dataKey(1), nil); !errors.Is(err, engine.ErrDamaged) {
				t.Errorf("got %v, want ErrDamaged", err)
			}
		})
	}
}

func TestAFlippedBitIsFoundInEveryKindOfBlock(t *testing.T) {
	e, f := withSpace(t)
	for _, key := range between(0, 8000) { // enough for several partitions of the filter
		check(t, e.db.PutCF(e.options.write, f.handle, key, nil))
	}
	flushed(t, f)
	table, err := os.ReadFile(f.tablesBeginningIn(nil, nil)[0])
	check(t, err)
	const footerBytes = 53 // no checksum covers its padding
	path := filepath.Join(t.TempDir(), "000001.sst")
	check(t, os.WriteFile(path, table, 0o600))
	check(t, readTableBlocks(path, false))
	for at := 0; at < len(table)-footerBytes; at += 97 {
		table[at] ^= 1
		check(t, os.WriteFile(path, table, 0o600))
		table[at] ^= 1
		if readTableBlocks(path, false) == nil {
			t.Fatalf("a flipped bit at byte %d of %d is not found", at, len(table))
		}
	}
}

func TestATableThatCannotBeOpenedIsNotRecordedAsDamaged(t *testing.T) {
	c := Config{Dir: t.TempDir(), SpareFamilies: 2, NoCompactions: true}
	e := opened(t, c)
	space := created(t, e)
	for _, key := range between(0, 20) { // RocksDB opens only the first 16 at a start
		check(t, e.db.PutCF(e.options.write, e.spaces[space].handle, key, nil))
		flushed(t, e.spaces[space])
	}
	closed(t, e)
	e, err := openWithoutLoops(c)
	check(t, err)
	defer closed(t, e)
	f := e.spaces[space]
	for _, table := range f.tablesBeginningIn(nil, nil) { // unlike a permission, a loop of links also stops root
		check(t, errors.Join(os.Remove(table), os.Symlink(table, table)))
	}
	if err := f.purgeRangeDeletions(); err == nil || !contains(err, "symbolic links") || f.isDamaged() {
		t.Errorf("got %v, want the cause; recorded as damaged: %v", err, f.isDamaged())
	}
}
