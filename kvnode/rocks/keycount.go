package rocks

import (
	"maps"
	"sync"

	"github.com/twmb/murmur3"
)

// keyCount counts the live data keys of a family. An exact count would cost each
// put a read, and RocksDB's own estimate counts writes. This one keeps the hashes
// of those live keys whose hash begins with shift zero bits, so each stands for
// 2^shift keys. A put adds its hash, a deletion removes it, and an overwrite
// changes nothing. When the sample is full, shift grows by one.
//
// The sample is not stored. A key scan rebuilds it after a start, and when
// deletions have left too little of it. The zero value counts an empty family.
type keyCount struct {
	mu     sync.Mutex
	sample keySample
	scan   *keyScan // nil while the sample is complete
}

type keySample struct {
	hashes map[uint64]struct{}
	shift  uint
}

// keyHash has no seed, so that the replicas of a shard sample the same keys.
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

// keyChange is a put or a deletion of a data key.
type keyChange struct {
	family  *family
	hash    uint64
	deleted bool
}

// apply takes in committed changes, in order, and reports whether any is a deletion.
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
