package sim

import (
	"cmp"

	"github.com/miruvor/miruvor/internal/disk/diskspace"
	"github.com/miruvor/miruvor/kvnode/store"
	"github.com/miruvor/miruvor/shard/engine"
)

// smallDisk, if switched on, simulates a disk that can hold only one copy of each shard (R74).
type smallDisk struct {
	on bool
	// freeBytes is nonzero while the store handles a part of a snapshot that does not fit.
	freeBytes uint64
}

func (d *smallDisk) configure(c *store.Config) {
	usual := c.FreeBytes
	c.FreeBytes = func() uint64 {
		if d.freeBytes == 0 && usual != nil {
			return usual()
		}
		return cmp.Or(d.freeBytes, 1<<30)
	}
}

// crowd leaves the receiver of a snapshot too little free space, if it has a small disk and already a copy of
// the shard. The returned function frees the space again.
func (s *snapshotStream) crowd() (undo func()) {
	if h := s.source.Header(); s.to.smallDisk.on && s.to.reached(h.Shard).index > 0 {
		s.to.smallDisk.freeBytes = h.Bytes
	}
	return func() { s.to.smallDisk.freeBytes = 0 }
}

// Import returns an importer that can run out of space.
func (t tap) Import() (engine.Importer, error) {
	i, err := t.Engine.Import()
	return crowdedImporter{i, &t.node.smallDisk}, err
}

type crowdedImporter struct {
	engine.Importer
	disk *smallDisk
}

func (i crowdedImporter) Add(key, value []byte) error {
	if i.disk.freeBytes > 0 {
		return diskspace.ErrFull
	}
	return i.Importer.Add(key, value)
}
