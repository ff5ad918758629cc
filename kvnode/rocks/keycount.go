package rocks

import (
	"maps"
	"sync"

	"github.com/twmb/murmur3"
)

// keyCount estimates the number of live user keys in a column family. An exact count would need a read before each
// put, and RocksDB's own estimate counts writes instead of keys.
//
// The estimate comes from a sample of key hashes. A hash is sampled if it begins with n zero bits, where n is
// sample.shift. Each sampled hash thus stands for 2^n keys. A put adds its key's hash, a deletion removes that hash,
// and an overwrite changes nothing. When the sample is full, n grows by one.
//
// The sample is not persisted. A background scan of the keys rebuilds it after a start, and when deletions have made
// it too small. The zero value describes an empty family.
//
// The same writes and the same scan maintain the family's [sizeSample], which also covers the other keys.
type keyCount struct {
	mu     sync.Mutex
	sample keySample
	sizes  sizeSample
	// The key count is estimated from k.sample, which must sometimes be rebuilt by reading all keys. scan holds the
	// progress of that rebuild, or is nil if none is under way.
	scan *keyScan
}

type keySample struct {
	hashes map[uint64]struct{}
	shift  uint
}

// keyHash returns the hash that decides whether a key is sampled for estimating the key count. It uses no random
// seed, so all replicas of a shard sample the same keys.
func keyHash(key []byte) uint64 { return murmur3.Sum64(key) }

func (s *keySample) covers(hash uint64) bool { return hash>>(64-s.shift) == 0 }

func (s *keySample) add(hash uint64) {
	if !s.covers(hash) {
		return
	}
	if s.hashes == nil {
		s.hashes = map[uint64]struct{}{}
	}
	s.hashes[hash] = struct{}{}
	for len(s.hashes) > maxSample {
		s.shift++
		maps.DeleteFunc(s.hashes, func(h uint64, _ struct{}) bool { return !s.covers(h) })
	}
}

func (s *keySample) keys() uint64 { return uint64(len(s.hashes)) << s.shift }

// keyChange is a put or a deletion. It serves to update the estimates of its family.
type keyChange struct {
	recordChange

	family          *family
	isData, deleted bool
}

// apply updates the estimates with committed puts and deletions, in order. It reports whether any change deletes a
// user key.
func (k *keyCount) apply(changes []keyChange) (deleted bool) {
	k.mu.Lock()
	defer k.mu.Unlock()
	for i := range changes {
		c := &changes[i]
		k.sizes.apply(&c.recordChange)
		if k.scan != nil && k.scan.written != nil {
			k.scan.written[c.hash] = true
		}
		deleted = deleted || (c.isData && c.deleted)
		switch {
		case !c.isData, !k.sample.covers(c.hash):
		case c.deleted:
			delete(k.sample.hashes, c.hash)
		default:
			k.sample.add(c.hash)
		}
	}
	return deleted
}

// adopt takes over the samples of an import, whose table files have the given size.
func (k *keyCount) adopt(from *keyCount, tableBytes uint64) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.sample = from.sample
	k.sizes.entries, k.sizes.unmeasuredBytes = from.sizes.entries, from.sizes.unmeasuredBytes
	k.sizes.shift.Store(from.sizes.shift.Load())
	if k.sizes.unmeasuredBytes > 0 {
		k.sizes.recent.add(float64(tableBytes) / float64(k.sizes.unmeasuredBytes))
	}
}

func (k *keyCount) estimate() (keys, bytes uint64) {
	k.mu.Lock()
	defer k.mu.Unlock()
	keys, bytes = k.sample.keys(), k.sizes.estimate()
	if k.scan != nil {
		return max(k.scan.guess, keys), max(k.scan.size.guess(&k.sizes.recent), bytes)
	}
	return keys, bytes
}
