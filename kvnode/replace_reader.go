package kvnode

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/miruvor/miruvor/kvnode/kept"
	"github.com/miruvor/miruvor/kvnode/localspace"
	"github.com/miruvor/miruvor/kvnode/store/staging"
	"github.com/miruvor/miruvor/shard/engine"
)

// asideReader keeps the database of a replaced store open while an administrator exports its data page by page.
type asideReader struct {
	openEngine func(dir string) (engine.Engine, error)

	dir    dataDir
	engine engine.Engine
	views  []engine.View
	usedAt time.Time
}

func (r *asideReader) read(dir dataDir, read func([]engine.View) error) error {
	if r.dir != dir {
		r.close()
		if err := r.open(dir); err != nil {
			r.close()
			return fmt.Errorf("open the database in %s, whose files stay there: %w", dir, err)
		}
	}
	r.usedAt = time.Now()
	return read(r.views)
}

func (r *asideReader) open(dir dataDir) (err error) {
	if r.engine, err = r.openEngine(dir.path("db")); err != nil {
		return err
	}
	if _, err := staging.RollBack(r.engine); err != nil { // The reader returns whatever it can of a damaged copy.
		return err
	}
	copies, err := localspace.Inventory(r.engine)
	if err != nil {
		return err
	}
	if r.views, err = viewsOf(r.engine, copies); err != nil {
		return err
	}
	r.dir = dir
	return nil
}

// viewsOf opens the copies in the order in which their values count. The caller releases the views, also after an error.
//
// A key is read from the first copy that has it, so the newest comes first. Replicas overlap only around a split,
// where the later generation has the newer data. Kept replicas were replaced by those, and come last.
func viewsOf(e engine.Engine, copies []localspace.Copy) (views []engine.View, _ error) {
	rank := func(c localspace.Copy) uint32 {
		if c.Kept {
			return 0
		}
		return c.State.GetGeneration()
	}
	for _, c := range slices.SortedStableFunc(slices.Values(copies), func(a, b localspace.Copy) int { return cmp.Compare(rank(b), rank(a)) }) {
		view, err := e.View(c.Space)
		if err != nil {
			return views, err
		}
		if c.Kept {
			view = kept.Nested{View: view, Name: c.Name()}
		}
		views = append(views, view)
	}
	return views, nil
}

func (r *asideReader) close() {
	for _, view := range r.views {
		view.Release()
	}
	if r.engine != nil {
		_ = r.engine.Close() // An error is harmless, because the database was only read.
	}
	*r = asideReader{openEngine: r.openEngine}
}
