package rocks

import (
	"math/rand/v2"
	"time"

	"github.com/linxGnu/grocksdb"

	"github.com/miruvor/miruvor/shard/engine"
)

// deadBytes is the loop that returns the disk space of deleted and overwritten values. RocksDB compacts after a number
// of bytes have been written, but a few small writes can make gigabytes dead.
//
// A write does not know the size of what it replaces. So the loop probes: it draws a random byte of the table files,
// and weighs the key range around it (see [family.deadAround]). The more bytes are dead, the sooner it finds them,
// under any prefix and also after a restart.
type deadBytes struct {
	engine *Engine
	budget budget
	spaces map[engine.Space]tableBytes
	// misses counts the probes that have freed nothing since the engine reached this sequence number.
	misses   int
	sequence uint64
	found    *deadRange
}

type tableBytes struct {
	total uint64
	// recent is the growth in about the last minute. As much dead data is left to RocksDB's own compactions, which
	// those writes will soon cause.
	recent uint64
}

type deadRange struct {
	space engine.Space
	keys  grocksdb.Range
	gain  uint64
	// The snapshots before this one may see the dead values, so a compaction would keep them.
	snapshot uint64
}

// step runs once a second, and goes on while it frees space.
func (d *deadBytes) step() {
	d.engine.ifOpen(func() {
		if now := d.engine.Sequence(); now != d.sequence {
			d.sequence, d.misses = now, 0
		}
	})
	for d.misses < maxMisses && d.budget.allows(busyBurst) {
		began := time.Now()
		if d.found == nil {
			d.probe()
		}
		if d.found != nil && !d.engine.snapshots.releasedBefore(d.found.snapshot) {
			return
		}
		if !d.compactFound() {
			d.misses++
			d.budget.spend(began)
			return
		}
		d.misses = 0
	}
}

func (d *deadBytes) probe() {
	space, ok := d.drawSpace()
	if !ok {
		return
	}
	d.engine.visitSpace(space, func(f *family) {
		size := d.spaces[space]
		if keys, gain := f.deadAround(f.keyAt(rand.Uint64N(size.total))); gain >= min(minDeadBytes+size.recent, maxWeighedBytes) {
			d.found = &deadRange{space: space, keys: keys, gain: gain, snapshot: d.engine.snapshots.nextNumber()}
		}
	})
}

// drawSpace updates the sizes, and chooses a space with a chance in proportion to its size.
func (d *deadBytes) drawSpace() (drawn engine.Space, ok bool) {
	before, sum := d.spaces, uint64(0)
	d.spaces = map[engine.Space]tableBytes{}
	d.engine.eachSpace(func(f *family) {
		size := tableBytes{total: f.property("rocksdb.live-sst-files-size")}
		if was, known := before[f.space]; known {
			size.recent = was.recent - was.recent/recentProbes + size.total - min(size.total, was.total)
		}
		d.spaces[f.space] = size
		if size.total < minDeadBytes || !f.mayCompact() {
			return
		}
		sum += size.total
		if rand.Uint64N(sum) < size.total {
			drawn = f.space
		}
	})
	return drawn, sum > 0
}

func (d *deadBytes) compactFound() (freed bool) {
	found := d.found
	if found == nil {
		return false
	}
	d.found = nil
	d.engine.visitSpace(found.space, func(f *family) {
		before := f.storedBytes(found.keys.Start, found.keys.Limit)
		if f.mayCompact() && f.compactWithinRoom(found.keys, grocksdb.KForceOptimized) {
			d.engine.runsCompacted.Add(1)
			freed = f.storedBytes(found.keys.Start, found.keys.Limit)+found.gain/2 <= before
		}
	})
	return freed
}
