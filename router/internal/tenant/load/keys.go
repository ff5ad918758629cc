package load

import (
	"bytes"
	"hash/crc32"
	"hash/maphash"
	"slices"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/keyspace"
	"github.com/miruvor/miruvor/internal/security/access"
	"github.com/miruvor/miruvor/proto/loadpb"
	"github.com/miruvor/miruvor/router/internal/tenant/guard"
)

const (
	// maxKeys is how many keys a keyTable tracks in order to find the most requested ones. A full table takes about
	// 300 KiB.
	maxKeys = 1024
	// maxKeyBytes is the length to which keys are truncated in the traffic statistics.
	maxKeyBytes = 128
)

// keyName is a fixed-size, comparable stand-in for a key. It holds the key's first bytes, its length and a checksum.
type keyName struct {
	prefix   [maxKeyBytes]byte
	length   uint32
	checksum uint32
	// etcd is the namespace, if this is a key of an etcd. The other fields then describe the key as its clients name it.
	etcd string
}

func nameOf(etcd string, key []byte) keyName {
	n := keyName{length: uint32(len(key)), checksum: crc32.ChecksumIEEE(key), etcd: etcd}
	copy(n.prefix[:], key)
	return n
}

func (n *keyName) kept() []byte { return n.prefix[:min(n.length, maxKeyBytes)] }

func (n *keyName) isCut() bool { return n.length > maxKeyBytes }

// isSeenBy applies the grants of database 0 to the key of an etcd, as its port does.
func (n *keyName) isSeenBy(v guard.Viewer) bool {
	full := n.kept()
	if n.etcd != "" {
		full = keyspace.Namespace{Name: n.etcd}.Database(0).Key(full)
	}
	return v.SeesKey(full, n.isCut())
}

func (n *keyName) proto() *loadpb.Key {
	return &loadpb.Key{Prefix: bytes.Clone(n.kept()), Length: n.length, Checksum: n.checksum, Etcd: n.etcd}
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
	shard   ident.ShardID // the key's shard at the time of the last sample
	samples uint64
	hash    uint64
}

// keyTable finds the most requested keys. The router samples requests at random, and the table counts how often each
// key was sampled.
//
// A full table drops all keys whose count is at or below the median. That frees at least 512 entries. So a busy key
// has time to build up its count before the table is full again.
type keyTable struct {
	entries []keyEntry
	// index maps the hash of a keyID to its position in "entries". The keyID itself is not the map key, because it is
	// so large that Go would allocate on each insertion.
	index map[uint64]int
	seed  maphash.Seed
}

func newKeyTable() keyTable { return keyTable{index: map[uint64]int{}, seed: maphash.MakeSeed()} }

func (t *keyTable) add(name keyName, login access.Login, shard ident.ShardID, c counts) {
	id := keyID{name, login}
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

// evictColderHalf makes room in the table of frequently requested keys. It drops each key whose number of samples is
// at or below the median.
//
// It deliberately compares samples rather than estimated requests. During a burst, one sample stands for very many
// requests. By that estimate, a key sampled once by chance could outrank a steadily busy key.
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
