package rocks

import (
	"errors"
	"os"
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
