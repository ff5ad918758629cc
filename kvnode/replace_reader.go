package kvnode

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/miruvor/miruvor/kvnode/localspace"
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
	copies, err := localspace.Inventory(r.engine)
	if err != nil {
		return err
	}
	// Sort the copies of shard data by priority, because a key is read from the first copy that has it. Data that may
	// hold writes unknown to the cluster (c.Kept) comes first. The parent of a finished split (c.Ended) comes last,
	// because its children have newer data.
	rank := func(c localspace.Copy) int {
		switch {
		case c.Kept:
			return 0
		case c.Ended:
			return 2
		}
		return 1
	}
	slices.SortStableFunc(copies, func(a, b localspace.Copy) int { return cmp.Compare(rank(a), rank(b)) })
	for _, c := range copies {
		view, err := r.engine.View(c.Space)
		if err != nil {
			return err
		}
		r.views = append(r.views, view)
	}
	r.dir = dir
	return nil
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
