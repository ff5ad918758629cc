package rocks

import (
	"sync/atomic"

	"github.com/linxGnu/grocksdb"

	"github.com/miruvor/miruvor/internal/process/invariant"
	"github.com/miruvor/miruvor/shard/engine"
)

// snapshot reads one column family at a fixed sequence number. It pins no memtable and no file. Instead, flushes and
// compactions of all families preserve the versions that it can see. It does hold a reference to its family, which
// therefore is not emptied after a drop.
type snapshot struct {
	family  *family
	at      *grocksdb.Snapshot
	holders atomic.Int64
}

// Snapshot returns a consistent view of the present content of a space.
func (e *Engine) Snapshot(space engine.Space) (engine.Snapshot, error) {
	f, err := e.pin(space)
	if err != nil {
		return nil, err
	}
	s := &snapshot{family: f, at: e.db.NewSnapshot()}
	s.holders.Store(1)
	e.snapshots.Add(1)
	return s, nil
}

// Iterate bypasses the block cache, because a backup reads each block once.
func (s *snapshot) Iterate(lower, upper []byte) (engine.Iterator, error) {
	it := unopened(s.family)
	it.read.SetSnapshot(s.at)
	it.read.SetFillCache(false)
	it.bound(lower, upper)
	return it.open(), nil
}

func (s *snapshot) Retain() {
	invariant.True(s.holders.Add(1) > 1, "rocks: snapshot of space %d retained after its last release", s.family.space)
}

func (s *snapshot) Release() {
	left := s.holders.Add(-1)
	invariant.True(left >= 0, "rocks: snapshot of space %d released more often than held", s.family.space)
	if left > 0 {
		return
	}
	e := s.family.engine
	e.db.ReleaseSnapshot(s.at)
	e.snapshots.Add(-1)
	s.family.Release()
}
