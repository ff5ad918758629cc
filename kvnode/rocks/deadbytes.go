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
	// After a compaction has freed nothing, the loop waits for the snapshots before this number, which may be the cause.
	waitsFor uint64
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
	// held is true if the oldest snapshot sees most of the dead values, so that a compaction would keep them.
	held bool
}

// step runs once a second, and goes on while it frees space.
func (d *deadBytes) step() {
	d.engine.ifOpen(func() {
		if now := d.engine.Sequence(); now != d.sequence {
			d.sequence, d.misses = now, 0
		}
	})
	for d.misses < maxMisses && d.budget.allows(busyBurst) && d.engine.snapshots.releasedBefore(d.waitsFor) {
		began := time.Now()
		found := d.probe()
		switch {
		case found == nil:
			d.misses++
		case found.held: // not a miss, because a later probe must find the range again
		case d.compact(found):
			d.misses = 0
			continue
		default:
			d.misses++
			d.waitsFor = d.engine.snapshots.nextNumber()
		}
		d.budget.spend(began)
		return
	}
}

// probe returns nil if it has found nothing that is worth a compaction.
func (d *deadBytes) probe() (found *deadRange) {
	space, ok := d.drawSpace()
	if !ok {
		return nil
	}
	d.engine.visitSpace(space, func(f *family) {
		size := d.spaces[space]
		key := f.keyAt(rand.Uint64N(size.total))
		keys, gain := f.deadAround(key, nil)
		if gain < min(minDeadBytes+size.recent, maxWeighedBytes) {
			return
		}
		found = &deadRange{space: space, keys: keys, gain: gain}
		if oldest := d.engine.snapshots.retainOldest(); oldest != nil {
			defer oldest.Release()
			_, then := f.deadAround(key, oldest.at)
			found.held = then < gain-gain/4
		}
	})
	return found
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

func (d *deadBytes) compact(found *deadRange) (freed bool) {
	d.engine.visitSpace(found.space, func(f *family) {
		before := f.storedBytes(found.keys.Start, found.keys.Limit)
		if f.mayCompact() && f.compactWithinRoom(found.keys, grocksdb.KForceOptimized) {
			d.engine.runsCompacted.Add(1)
			freed = f.storedBytes(found.keys.Start, found.keys.Limit)+found.gain/2 <= before
		}
	})
	return freed
}
