package rocks

import (
	"sync/atomic"

	"github.com/miruvor/miruvor/shard/engine"
)

// Size returns estimates that cost no read.
func (f *family) Size() engine.Size {
	keys, bytes := f.keys.estimate()
	held := f.heldBytes()
	return engine.Size{Keys: keys, Bytes: min(bytes, maxSizePerHeldByte*held), HeldBytes: held}
}

// maxSizePerHeldByte bounds the estimate. The hash has no secret seed, so a client can choose keys that are always in the
// sample. The limit is above 1 because a copy may be compressed less than the oldest tables.
const maxSizePerHeldByte = 4

// heldBytes returns the size of the table files and memtables, with their dead values.
func (f *family) heldBytes() uint64 {
	return f.property("rocksdb.live-sst-files-size") + f.property("rocksdb.cur-size-all-mem-tables")
}

// sizeSample estimates the size of the table files that a copy of a column family would have. RocksDB's own figures
// cannot tell that. Its files hold up to level0Files versions of a value, its memtables are not compressed, and its
// estimate of live data leaves out every file that overlaps another.
//
// A record is in the sample with a chance of its size divided by 2^shift, as decided by its key's hash. It then stands
// for 2^shift bytes, or for itself if it is larger. So a few large values among many small ones are never missed. Each
// write replaces or removes its key's entry, and so dead values do not count.
//
// What a record takes in a table depends on its neighbours, with which it is compressed. A background loop measures
// that for one entry after another (size_measure.go).
//
// [keyCount] owns the sample, and rebuilds it with the same scan as its own. The zero value describes an empty family.
type sizeSample struct {
	entries map[uint64]sampledRecord // by the key's hash
	// shift is also read without a lock, and falls to zero for a new scan. Neither skews the estimate, because each
	// entry has its own weight.
	shift atomic.Uint32

	// The sums over the entries: the bytes in a table for those that are measured, and the weights of the others.
	tableBytes, unmeasuredBytes uint64
	// recent stands in for the ratio of the entries that are not measured yet.
	recent recentRatio
}

type sampledRecord struct {
	key    string  // at most maxSampledKeyBytes of it
	bytes  uint64  // the size of the record
	weight uint64  // the bytes of records that it stands for
	ratio  float64 // the bytes in a table for each byte of the record; zero until it is measured
}

// recordChange is a put or a deletion. The key and the weight are set only if the record belongs in the sample.
type recordChange struct {
	hash, bytes, weight uint64
	key                 []byte
}

func recordBytes(key, value []byte) uint64 {
	return uint64(len(key) + len(value) + entryFramingBytes)
}

func isSampled(hash, bytes uint64, shift uint32) bool { return hash>>(64-shift) < bytes }

// draw decides whether a record belongs in the sample. A deletion has no bytes. The result borrows the key.
func (s *sizeSample) draw(key []byte, hash, bytes uint64) recordChange {
	shift := s.shift.Load()
	if !isSampled(hash, bytes, shift) {
		return recordChange{hash: hash}
	}
	return recordChange{hash: hash, bytes: bytes, weight: max(bytes, 1<<shift), key: key[:min(len(key), maxSampledKeyBytes)]}
}

func (s *sizeSample) apply(c *recordChange) {
	old, shift := s.remove(c.hash), s.shift.Load()
	if c.weight == 0 || !isSampled(c.hash, c.bytes, shift) { // the sample may have been thinned since the draw
		return
	}
	if old.key != string(c.key) { // an overwrite allocates nothing
		old.key = string(c.key)
	}
	s.add(c.hash, sampledRecord{key: old.key, bytes: c.bytes, weight: max(c.weight, 1<<shift)})
	for len(s.entries) > maxSizeSample && s.shift.Load() < maxSizeShift {
		s.thin()
	}
	if len(s.entries) > maxSizeSample {
		s.remove(c.hash)
	}
}

// thin halves the chance of a record to be in the sample.
func (s *sizeSample) thin() {
	shift := s.shift.Add(1)
	for hash, r := range s.entries {
		if r.weight >= 1<<shift {
			continue
		}
		s.remove(hash)
		if r.weight = 1 << shift; isSampled(hash, r.bytes, shift) {
			s.add(hash, r)
		}
	}
}

func (s *sizeSample) add(hash uint64, r sampledRecord) {
	if s.entries == nil {
		s.entries = map[uint64]sampledRecord{}
	}
	s.entries[hash] = r
	sum, bytes := s.shareOf(r)
	*sum += bytes
}

func (s *sizeSample) remove(hash uint64) sampledRecord {
	r, found := s.entries[hash]
	if found {
		delete(s.entries, hash)
		sum, bytes := s.shareOf(r)
		*sum -= bytes
	}
	return r
}

func (s *sizeSample) shareOf(r sampledRecord) (sum *uint64, bytes uint64) {
	if r.ratio == 0 {
		return &s.unmeasuredBytes, r.weight
	}
	return &s.tableBytes, uint64(float64(r.weight) * r.ratio)
}

// isSparse reports whether the family has shrunk so much that too few entries are left.
func (s *sizeSample) isSparse() bool { return s.shift.Load() > 0 && len(s.entries) < minSizeSample }

func (s *sizeSample) estimate() uint64 { return s.tableBytes + s.recent.apply(s.unmeasuredBytes) }

// recentRatio is the moving average of the last measured ratios. Before the first, it assumes no compression.
type recentRatio struct {
	mean  float64
	count int
}

func (r *recentRatio) add(ratio float64) {
	r.count = min(r.count+1, recentRatios)
	r.mean += (ratio - r.mean) / float64(r.count)
}

func (r *recentRatio) apply(bytes uint64) uint64 {
	if r.count == 0 {
		return bytes
	}
	return uint64(float64(bytes) * r.mean)
}
