package load

import (
	"bytes"
	"hash/crc32"
	"hash/maphash"
	"slices"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/proto/loadpb"
)

const (
	// maxKeys bounds the entries of a keyTable, which then takes about 300 KiB.
	maxKeys = 1024
	// maxKeyBytes is how much of a key is kept.
	maxKeyBytes = 128
)

// keyName identifies a key in a fixed size: the key's first bytes, its length and a checksum. It is comparable.
type keyName struct {
	prefix   [maxKeyBytes]byte
	length   uint32
	checksum uint32
}

func nameOf(key []byte) keyName {
	n := keyName{length: uint32(len(key)), checksum: crc32.ChecksumIEEE(key)}
	copy(n.prefix[:], key)
	return n
}

func (n *keyName) kept() []byte { return n.prefix[:min(n.length, maxKeyBytes)] }

func (n *keyName) isCut() bool { return n.length > maxKeyBytes }

func (n *keyName) proto() *loadpb.Key {
	return &loadpb.Key{Prefix: bytes.Clone(n.kept()), Length: n.length, Checksum: n.checksum}
}

// keyID is a key together with a user. Each user's requests are counted separately, because a caller may be allowed
// to see only its own.
type keyID struct {
	name keyName
	user string
}

type keyEntry struct {
	keyID
	counts
	shard   ident.ShardID // the key's shard at the time of the last sample
	samples uint64
	hash    uint64
}

// keyTable counts the most frequent keys. When the table is full, it drops the half of the keys with the fewest
// samples. So a key that gets a few of every 512 samples stays, however many other keys pass through.
type keyTable struct {
	entries []keyEntry
	// index maps the hash of a keyID to the position of its entry. A Go map with keys as large as a keyID would
	// allocate for each key.
	index map[uint64]int
	seed  maphash.Seed
}

func newKeyTable() keyTable { return keyTable{index: map[uint64]int{}, seed: maphash.MakeSeed()} }

func (t *keyTable) add(key []byte, user string, shard ident.ShardID, c counts) {
	id := keyID{nameOf(key), user}
	hash := maphash.Comparable(t.seed, id)
	i, found := t.index[hash]
	if !found {
		if len(t.entries) == maxKeys {
			t.evictColderHalf()
		}
		i = len(t.entries)
		t.entries = append(t.entries, keyEntry{keyID: id, hash: hash})
		t.index[hash] = i
	}
	e := &t.entries[i]
	e.counts = e.counts.plus(c)
	e.shard = shard
	e.samples++
}

// evictColderHalf drops the half of the keys that were sampled least often. It does not go by the estimated number of
// requests: during a burst, a single sample may stand for more requests than a hot key had before the burst.
func (t *keyTable) evictColderHalf() {
	var samples [maxKeys]uint64
	for i := range t.entries {
		samples[i] = t.entries[i].samples
	}
	slices.Sort(samples[:])
	median := samples[maxKeys/2]
	t.entries = slices.DeleteFunc(t.entries, func(e keyEntry) bool { return e.samples <= median })
	clear(t.index)
	for i := range t.entries {
		t.index[t.entries[i].hash] = i
	}
}

func (t *keyTable) reset() {
	t.entries = t.entries[:0]
	clear(t.index)
}
