package sim

import (
	"fmt"
	"os"
	"path/filepath"

	"github.com/miruvor/miruvor/kvnode/store"
)

func (n *node) spillDir() string {
	return filepath.Join(filepath.Dir(n.dir), fmt.Sprint("spill-", n.id))
}

// configureSpill gives the store a disk for spilled entries (R43). During random faults the disk is sometimes full.
func (n *node) configureSpill(c *store.Config) {
	w := n.world
	if !w.shape.spills {
		return
	}
	c.SpillDir = n.spillDir()
	c.FreeBytes = func() uint64 {
		if w.network.faulty && w.odds(0.01) {
			return 0
		}
		return 1 << 30
	}
}

// stepSpiller runs one iteration of the store's loop that spills entries to disk. During random faults it sometimes
// corrupts or deletes the files of spilled entries.
func (n *node) stepSpiller() bool {
	worked := n.stepper.Spill()
	if worked && n.world.network.faulty && n.world.odds(0.02) {
		n.damageSpill()
	}
	return worked
}

func (n *node) spillFiles() []string {
	paths, err := filepath.Glob(filepath.Join(n.spillDir(), "*"))
	if err != nil {
		n.world.fail("list %s: %v", n.spillDir(), err)
	}
	return paths
}

// damageSpill deletes each file of spilled entries, truncates it, or flips one of its bits.
func (n *node) damageSpill() {
	n.world.tracef("the spilled entries of store %v are damaged", n.id)
	for _, path := range n.spillFiles() {
		if err := n.world.damageFile(path); err != nil {
			n.world.fail("damage %s: %v", path, err)
		}
	}
}

func (w *World) damageFile(path string) error {
	data, err := os.ReadFile(path)
	if err != nil || len(data) == 0 {
		return err
	}
	at := w.rng.IntN(len(data))
	switch w.rng.IntN(4) {
	case 0:
		return os.Remove(path)
	case 1:
		return os.Truncate(path, int64(at))
	}
	data[at] ^= 1
	return os.WriteFile(path, data, 0o600)
}
