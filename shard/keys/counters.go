package keys

import (
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/miruvor/miruvor/internal/keyspace"
	"github.com/miruvor/miruvor/shard/collection"
	"github.com/miruvor/miruvor/shard/partition"
)

// The records of the counters of namespaces (R54). Each value begins with countersFormat, and its
// numbers are unsigned varints.
//
//	'k'                        the cursor: the engine key below which the shard has counted its records
//	'k' + namespace's prefix   Counters: for each database with keys its number and its Amount
//	node 0 of a collection     NodeSum: database, bytes, the namespace's prefix
const countersFormat = 1

// NoDatabase is the index in Counters for those keys of a namespace that belong to no database. Only gRPC and HTTP
// clients can write such keys.
const NoDatabase = keyspace.Databases

// Counter identifies the namespace and database under which a key is counted.
type Counter struct {
	Namespace []byte // the namespace's key prefix
	Database  int    // the database's number, or NoDatabase
}

// CounterOf returns the counter of a user key. Keys outside namespaces have none. The result points into the key.
func CounterOf(key []byte) (c Counter, ok bool) {
	prefix, rest, _ := keyspace.CutNamespace(key)
	if len(prefix) == 0 {
		return Counter{}, false
	}
	db, _, ok := keyspace.CutDatabase(rest)
	if !ok {
		db = NoDatabase
	}
	return Counter{Namespace: prefix, Database: db}, true
}

// Amount holds the totals for a set of keys, including expired keys. It can also hold the difference of two totals,
// modulo 2^64.
type Amount struct {
	Keys uint64
	// Bytes is the size of the keys, measured as for a storage quota.
	Bytes uint64
	// Expiring counts the keys that have an expiry. ExpirySum is the sum of their expiry times.
	Expiring, ExpirySum uint64
}

// AmountOf returns what one key adds to its counter, not including the tree nodes of a collection. The record may be
// nil.
func AmountOf(key []byte, r *Record) (a Amount, err error) {
	if r == nil {
		return Amount{}, nil
	}
	a = Amount{Keys: 1, Bytes: uint64(len(r.Value)), ExpirySum: r.Expiry}
	if r.IsHead() {
		a.Bytes, err = collection.HeadBytes(r.Value)
	}
	a.Bytes += uint64(len(key))
	if r.Expiry != 0 {
		a.Expiring = 1
	}
	return a, err
}

// Plus returns the sum of two amounts.
func (a Amount) Plus(b Amount) Amount {
	return Amount{a.Keys + b.Keys, a.Bytes + b.Bytes, a.Expiring + b.Expiring, a.ExpirySum + b.ExpirySum}
}

// Minus returns the difference of two amounts.
func (a Amount) Minus(b Amount) Amount {
	return Amount{a.Keys - b.Keys, a.Bytes - b.Bytes, a.Expiring - b.Expiring, a.ExpirySum - b.ExpirySum}
}

// AverageTTL returns the mean time in ms that the expiring keys have left. The result is right even if ExpirySum has
// overflowed, because the subtraction is modulo 2^64 too.
func (a Amount) AverageTTL(nowMs uint64) uint64 {
	return uint64(max(0, int64(a.ExpirySum-a.Expiring*nowMs))) / max(1, a.Expiring)
}

// Counters has the amounts of one namespace, by database.
type Counters [NoDatabase + 1]Amount

// Add adds to the amount of a database.
func (c *Counters) Add(database int, a Amount) { c[database] = c[database].Plus(a) }

// AddAll adds other counters.
func (c *Counters) AddAll(other *Counters) {
	for database := range other {
		c.Add(database, other[database])
	}
}

// Total is the amount of the whole namespace.
func (c *Counters) Total() (total Amount) {
	for database := range c {
		total = total.Plus(c[database])
	}
	return total
}

// CountersKey returns the engine key of the counters of the namespace with a prefix.
func CountersKey(namespace []byte) []byte { return append([]byte{byte(Counts)}, namespace...) }

// AppendCounters encodes counters.
func AppendCounters(b []byte, c *Counters) []byte {
	b = append(b, countersFormat)
	for database, a := range c {
		if a == (Amount{}) {
			continue
		}
		for _, n := range [...]uint64{uint64(database), a.Keys, a.Bytes, a.Expiring, a.ExpirySum} {
			b = binary.AppendUvarint(b, n)
		}
	}
	return b
}

// ParseCounters decodes counters. An empty value stands for a namespace without keys.
func ParseCounters(value []byte) (c Counters, err error) {
	if len(value) == 0 {
		return c, nil
	}
	if err := CheckFormat(value, countersFormat); err != nil {
		return c, fmt.Errorf("the counters of a namespace: %w", err)
	}
	for rest := value[1:]; len(rest) > 0; {
		var database uint64
		var a Amount
		for _, n := range [...]*uint64{&database, &a.Keys, &a.Bytes, &a.Expiring, &a.ExpirySum} {
			var ok bool
			*n, rest, ok = cutUvarint(rest)
			if !ok || database > NoDatabase {
				return Counters{}, errors.New("the counters of a namespace are malformed")
			}
		}
		c[database] = a
	}
	return c, nil
}

// NodeSum holds the total size of one collection's stored tree nodes, and the counter to which that size is added.
type NodeSum struct {
	Counter
	Bytes uint64
}

// NodeSumKey returns the key of a collection's NodeSum. It uses node number 0, which no real node has.
func NodeSumKey(hash partition.Hash, id uint64) TreeKey { return NodeKey(hash, id, 0) }

// IsNodeSum reports whether the key is that of a NodeSum.
func (k *TreeKey) IsNodeSum() bool { return *k == NodeSumKey(k.Owner()) }

// AppendNodeSum encodes a NodeSum as the data of a node.
func AppendNodeSum(b []byte, s NodeSum) []byte {
	b = binary.AppendUvarint(append(b, countersFormat, byte(s.Database)), s.Bytes)
	return append(b, s.Namespace...)
}

// ParseNodeSum decodes a NodeSum, which is stored as node 0 of its collection. The result points into data.
func ParseNodeSum(data []byte) (NodeSum, error) {
	if err := CheckFormat(data, countersFormat); err != nil {
		return NodeSum{}, fmt.Errorf("the size of a collection: %w", err)
	}
	bytes, namespace, ok := cutUvarint(data[min(2, len(data)):])
	if !ok || data[1] > NoDatabase || len(namespace) == 0 {
		return NodeSum{}, errors.New("the size of a collection is malformed")
	}
	return NodeSum{Counter{namespace, int(data[1])}, bytes}, nil
}

// Cursor is the engine key below which a shard has counted its records (R55). A shard that has not begun to count has
// the empty cursor, which is below all keys.
type Cursor string

// CountedAll is the cursor of a shard whose counters are complete.
const CountedAll = Cursor(rune(Nodes + 1))

// CounterOf returns the counter of a user key, if the key is in a namespace and lies below the cursor.
func (c Cursor) CounterOf(key []byte) (counter Counter, counted bool) {
	if c == "" || Prefix(c[0]) == Data && Cursor(key) >= c[1:] {
		return Counter{}, false
	}
	return CounterOf(key)
}

// HasPassed reports whether a node lies below the cursor.
func (c Cursor) HasPassed(node TreeKey) bool { return Cursor(node[:]) < c }

// Encode returns the cursor as it is stored under the key CountCursor.
func (c Cursor) Encode() []byte { return append([]byte{countersFormat}, c...) }

// ParseCursor decodes the value under the key CountCursor. An empty value yields the empty cursor.
func ParseCursor(value []byte) (Cursor, error) {
	if len(value) == 0 {
		return "", nil
	}
	if err := CheckFormat(value, countersFormat); err != nil {
		return "", fmt.Errorf("the cursor of the counters: %w", err)
	}
	return Cursor(value[1:]), nil
}
