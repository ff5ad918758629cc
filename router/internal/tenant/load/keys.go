package load

import (
	"bytes"
	"cmp"
	"hash/crc32"
	"hash/maphash"
	"slices"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/keyspace"
	"github.com/miruvor/miruvor/internal/security/access"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/loadpb"
	"github.com/miruvor/miruvor/router/internal/tenant/guard"
	"github.com/miruvor/miruvor/shard/partition"
)

const (
	// maxKeys is how many keys a keyTable tracks in order to find the busiest ones. A full table takes about
	// 300 KiB.
	maxKeys = 1024
	// maxKeyBytes is the length to which keys are truncated in the traffic statistics.
	maxKeyBytes = 128
)

// keyName is a fixed-size, comparable stand-in for a key or prefix. It holds the key's first bytes, its length and a checksum.
type keyName struct {
	prefix   [maxKeyBytes]byte
	length   uint32
	checksum uint32
	isPrefix bool
	// etcd is the namespace, if this is a key of an etcd. The other fields then describe the key as its clients name it.
	etcd string
}

func nameOf(etcd string, key []byte) keyName {
	n := keyName{length: uint32(len(key)), checksum: crc32.ChecksumIEEE(key), etcd: etcd}
	copy(n.prefix[:], key)
	return n
}

// nameFrom is the inverse of keyName.proto. It also accepts a whole key without a length and a checksum.
func nameFrom(k *loadpb.Key) keyName {
	n := nameOf(k.Etcd, k.Prefix)
	if k.Length != 0 {
		n.length, n.checksum = k.Length, k.Checksum
	}
	n.isPrefix = k.IsPrefix
	return n
}

var hashSeed = maphash.MakeSeed()

// hash is never zero.
func (n *keyName) hash() uint64 { return maphash.Comparable(hashSeed, *n) | 1 }

func (n *keyName) kept() []byte { return n.prefix[:min(n.length, maxKeyBytes)] }

func (n *keyName) isCut() bool { return n.length > maxKeyBytes }

func (n *keyName) spansShards() bool {
	return n.isPrefix && n.etcd == "" && partition.OfKeys(n.kept(), kvpb.PrefixEnd(n.kept())) == partition.Whole
}

// isSeenBy applies the grants of database 0 to the key of an etcd, as its port does.
func (n *keyName) isSeenBy(v guard.Viewer) bool {
	full := n.kept()
	if n.etcd != "" {
		full = keyspace.Namespace{Name: n.etcd}.Database(0).Key(full)
	}
	return v.SeesKey(full, n.isPrefix || n.isCut())
}

func (n *keyName) proto() *loadpb.Key {
	return &loadpb.Key{Prefix: bytes.Clone(n.kept()), Length: n.length, Checksum: n.checksum, Etcd: n.etcd, IsPrefix: n.isPrefix}
}

// keyID identifies the requests of one login for one key. Logins are counted separately, because some users
// are allowed to see only their own traffic.
type keyID struct {
	name  keyName
	login access.Login
}

type keyEntry struct {
	keyID
	counts
	shard ident.ShardID // the key's shard at the time of the last sample
	marks uint64
	// isCertain is set if some sample has stood only for itself.
	isCertain bool
	hash      uint64
}

// keyTable finds the keys and prefixes with the most work. It counts the marks that fall on each (see [Recorder]).
//
// A full table drops all keys whose count is at or below the median. That frees at least 512 entries. So a busy key
// has time to build up its count before the table is full again.
type keyTable struct {
	entries []keyEntry
	// index maps the hash of a keyID to its position in "entries". The keyID itself is not the map key, because it is
	// so large that Go would allocate on each insertion.
	index map[uint64]int
}

func newKeyTable() keyTable { return keyTable{index: map[uint64]int{}} }

func (t *keyTable) add(id keyID, s *sample, c counts) {
	hash := maphash.Comparable(hashSeed, id)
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
	e.shard = cmp.Or(s.shard, e.shard)
	e.marks += s.marks
	e.isCertain = e.isCertain || s.isCertain()
}

// evictColderHalf drops each key whose number of marks is at or below the median.
//
// It deliberately compares marks rather than estimated work. During a burst, one mark stands for very many
// requests. By that estimate, a key sampled once by chance could outrank a steadily busy key.
func (t *keyTable) evictColderHalf() {
	var marks [maxKeys]uint64
	for i := range t.entries {
		marks[i] = t.entries[i].marks
	}
	slices.Sort(marks[:])
	median := marks[maxKeys/2]
	t.entries = slices.DeleteFunc(t.entries, func(e keyEntry) bool { return e.marks <= median })
	clear(t.index)
	for i := range t.entries {
		t.index[t.entries[i].hash] = i
	}
}

func (t *keyTable) reset() {
	t.entries = t.entries[:0]
	clear(t.index)
}
