package sim

import (
	"cmp"

	"github.com/miruvor/miruvor/internal/disk/diskspace"
	"github.com/miruvor/miruvor/kvnode/store"
	"github.com/miruvor/miruvor/shard/engine"
)

// A store that receives a snapshot normally keeps its old copy of the shard until the snapshot is installed.
// smallDisk, if switched on, simulates a disk that has no room for both (R74).
type smallDisk struct {
	on bool
	// freeBytes, if not zero, is the free space that the disk reports. It is set only while the store handles an
	// incoming snapshot for which the disk is too small.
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

// crowd makes the receiver's disk too full for this snapshot. It does so only if the receiver simulates a small disk,
// and already holds the shard's data. The returned function frees the space again.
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
