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
type keyCount struct {
	mu     sync.Mutex
	sample keySample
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

// keyChange is a put or a deletion of a user key. It serves to update the estimated number of keys.
type keyChange struct {
	family  *family
	hash    uint64
	deleted bool
}

// apply updates the estimated key count with committed puts and deletions, in order. It reports whether any change is
// a deletion.
func (k *keyCount) apply(changes []keyChange) (deleted bool) {
	k.mu.Lock()
	defer k.mu.Unlock()
	for _, c := range changes {
		deleted = deleted || c.deleted
		switch {
		case !k.sample.covers(c.hash):
		case !c.deleted:
			k.sample.add(c.hash)
		default:
			delete(k.sample.hashes, c.hash)
			if k.scan != nil && k.scan.deleted != nil {
				k.scan.deleted[c.hash] = true
			}
		}
	}
	return deleted
}

// reset replaces the sample. If scan is not nil, the sample is incomplete until that scan has finished.
func (k *keyCount) reset(s keySample, scan *keyScan) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.sample, k.scan = s, scan
}

func (k *keyCount) estimate() uint64 {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.scan != nil {
		return max(k.scan.guess, k.sample.keys())
	}
	return k.sample.keys()
}
