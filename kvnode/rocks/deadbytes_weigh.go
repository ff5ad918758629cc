package rocks

import (
	"bytes"
	"errors"
	"slices"
	"sort"

	"github.com/linxGnu/grocksdb"
)

// No key of a space lies outside these.
const firstOfAll, lastOfAll = "\x00", "\xff"

// storedBytes estimates the size of a key range in the table files, from their indexes.
func (f *family) storedBytes(start, limit []byte) uint64 {
	if bytes.Compare(start, limit) >= 0 {
		return 0
	}
	sizes, err := f.engine.db.GetApproximateSizesCF(f.handle, []grocksdb.Range{{Start: start, Limit: limit}})
	if err != nil {
		return 0
	}
	return sizes[0]
}

// keyAt returns a key before which about this many bytes are stored. It finds one byte of the key after another.
func (f *family) keyAt(offset uint64) (key []byte) {
	before := func(next int) uint64 { return f.storedBytes([]byte(firstOfAll), append(slices.Clip(key), byte(next))) }
	for len(key) < maxProbeKeyBytes {
		above := sort.Search(256, func(next int) bool { return before(next) > offset })
		if above == 0 {
			break
		}
		near := before(above-1)+minWeighedBytes >= offset
		key = append(key, byte(above-1))
		if near {
			break
		}
	}
	return key
}

// deadAround returns the range around a key whose compaction has the highest gain. The gain is the bytes that it frees,
// less the cost of writing the live ones again (see [liveBytes.breakEven]). All count as they are stored, so compressed.
// It judges as of the given snapshot, or of now if that is nil.
func (f *family) deadAround(key []byte, asOf *grocksdb.Snapshot) (keys grocksdb.Range, gain uint64) {
	limit, after := f.weigh(key, asOf, false)
	if after == 0 {
		return grocksdb.Range{}, 0
	}
	start, before := f.weigh(key, asOf, true)
	return grocksdb.Range{Start: start, Limit: limit}, before + after
}

var errWeighed = errors.New("the range gains no more")

// weigh walks from a key in one direction, until the gain has clearly fallen. It returns where the gain was highest.
func (f *family) weigh(from []byte, asOf *grocksdb.Snapshot, backwards bool) (end []byte, gain uint64) {
	it := unopened(f)
	it.read.SetFillCache(false)
	if asOf != nil {
		it.read.SetSnapshot(asOf)
	}
	defer it.openInSteps().Close()
	seek, next, last := it.SeekGE, it.Next, lastOfAll
	if backwards {
		seek, next, last = it.SeekLT, it.Prev, firstOfAll
	}
	end = from
	passed := liveBytes{block: tableBlock{wholeValues: true}}
	reach := func(at []byte) error {
		stored, even := f.storedBytes(from, at)+f.storedBytes(at, from), passed.breakEven()
		if stored > even+gain {
			end, gain = bytes.Clone(at), stored-even
		}
		allowedFall := min(max(gain, minWeighedBytes), minDeadBytes)
		if stored >= maxWeighedBytes || even+gain > stored+allowedFall {
			return errWeighed
		}
		return nil
	}
	it.OnProgress(reach)
	for ok := seek(from); ok; ok = next() {
		// A few large values can end the walk long before the next report.
		if len(it.Value()) >= largeBytes && reach(it.Key()) != nil {
			return end, gain
		}
		passed.add(it.Key(), it.Value())
	}
	if it.Err() == nil {
		_ = reach([]byte(last))
	}
	return end, gain
}

// liveBytes adds up what some records take in a table file, by compressing all of them. The ratio of a sample would not
// do. Where it is too low, live values would look dead, and would be compacted again and again.
type liveBytes struct {
	block tableBlock
	// ended is the sum of the earlier blocks.
	ended   uint64
	records uint64
}

func (l *liveBytes) add(key, value []byte) {
	l.records++
	if !l.block.add(key, value) {
		l.endBlock()
		l.block.add(key, value)
	}
	if len(l.block.data) >= blockBytes {
		l.endBlock()
	}
}

// endBlock counts the last key twice, because the table's index may hold all of it.
func (l *liveBytes) endBlock() {
	b := &l.block
	l.ended += uint64(float64(b.recordBytes)*max(b.ratio(), minWeighedRatio)) + uint64(len(b.last))
	b.reset()
}

// breakEven returns the size of the tables above which a compaction of these records pays. It is twice their own for
// tiny ones, and five quarters for large ones, which are cheap to copy.
func (l *liveBytes) breakEven() uint64 {
	live := l.ended + l.block.recordBytes
	return live + min(live, live/rewrittenPerFreed+l.records*recordRewriteBytes)
}
