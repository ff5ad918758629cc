package keys

import (
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/miruvor/miruvor/internal/keyspace"
	"github.com/miruvor/miruvor/shard/collection"
	"github.com/miruvor/miruvor/shard/partition"
)

// countersFormat is the first byte of the records in which a shard counts each namespace's keys and bytes (R54).
// Integers are unsigned varints. There are three kinds of records:
//   - A Cursor, under the engine key 'k'. All engine keys below the cursor have been counted.
//   - Counters, under 'k' + the namespace's prefix. They hold the index and the totals of each non-empty database.
//   - A NodeSum for each large collection, under NodeSumKey. It holds the collection's database, size in bytes and
//     namespace prefix.
const countersFormat = 1

// NoDatabase is the index in Counters for those keys of a namespace that belong to no database. Only gRPC and HTTP
// clients can write such keys.
const NoDatabase = keyspace.Databases

// Counter identifies the namespace and database under which a key is counted.
type Counter struct {
	Namespace []byte // the namespace's key prefix
	Database  int    // the database's number, or NoDatabase
}

// CounterOf returns the namespace and database under which a user key is counted. It reports false if the key is in
// no namespace. The result shares memory with the key.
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

// Amount holds the number and the total size of a set of keys, including expired keys. It can also hold the
// difference of two Amounts, modulo 2^64.
type Amount struct {
	Keys uint64
	// Bytes is the total size of the keys and their values. It is the figure that counts towards a storage quota.
	Bytes uint64
	// Expiring counts the keys that have an expiry. ExpirySum is the sum of their expiry times.
	Expiring, ExpirySum uint64
}

// AmountOf returns what one key adds to its namespace's totals of keys and bytes. The result is zero if r is nil. A
// large collection has further records besides r, and AmountOf does not include their size.
func AmountOf(key []byte, r *Record) (a Amount, err error) {
	if r == nil {
		return Amount{}, nil
	}
	a = Amount{Keys: 1, Bytes: uint64(r.Len()), ExpirySum: r.Expiry}
	if r.IsCollection() {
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

// Counters holds one namespace's totals of keys and bytes, for each of its databases.
type Counters [NoDatabase + 1]Amount

// Add increases one database's counts of keys and bytes by the given amount.
func (c *Counters) Add(database int, a Amount) { c[database] = c[database].Plus(a) }

// AddAll adds another set of counts to c, database by database.
func (c *Counters) AddAll(other *Counters) {
	for database := range other {
		c.Add(database, other[database])
	}
}

// Total returns the sum over all databases of the namespace.
func (c *Counters) Total() (total Amount) {
	for database := range c {
		total = total.Plus(c[database])
	}
	return total
}

// CountersKey returns the engine key under which a namespace's Counters are stored. The argument is the namespace's
// key prefix.
func CountersKey(namespace []byte) []byte { return append([]byte{byte(Counts)}, namespace...) }

// AppendCounters encodes a namespace's counts of keys and bytes.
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

// ParseCounters decodes a namespace's counts of keys and bytes. An empty value stands for a namespace without keys.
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

// NodeSum holds the size of a large collection, summed over the nodes of the tree in which it is stored. It also
// names the namespace and database towards which that size counts.
type NodeSum struct {
	Counter
	Bytes uint64
}

// NodeSumKey returns the engine key of the record that holds a large collection's size. The key has the same form as
// the keys of the collection's tree nodes. It uses node number 0, which no real node has.
func NodeSumKey(hash partition.Hash, id uint64) TreeKey { return NodeKey(hash, id, 0) }

// IsNodeSum reports whether k is the key of a NodeSum.
func (k *TreeKey) IsNodeSum() bool { return *k == NodeSumKey(k.Owner()) }

// AppendNodeSum encodes the record that holds a large collection's size.
func AppendNodeSum(b []byte, s NodeSum) []byte {
	b = binary.AppendUvarint(append(b, countersFormat, byte(s.Database)), s.Bytes)
	return append(b, s.Namespace...)
}

// ParseNodeSum decodes the record that holds a large collection's size. The result shares memory with the input.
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

// Cursor says how far a shard has got in counting its existing data (R55). Shards keep counts of the keys and bytes
// in each namespace. If a shard has data from before it kept these counts, it scans that data once, in key order. The
// counts include only the records whose engine keys are below the cursor. The cursor is empty until the scan begins.
type Cursor string

// CountedAll is the final Cursor. It means that the shard has finished counting its existing data, so each
// namespace's counts of keys and bytes are complete.
const CountedAll = Cursor(rune(Nodes + 1))

// CounterOf returns the namespace and database under which a user key is counted. It reports false if the key is in no
// namespace, or has not been counted yet.
func (c Cursor) CounterOf(key []byte) (counter Counter, counted bool) {
	if c == "" || (Prefix(c[0]) == Data && Cursor(key) >= c[1:]) {
		return Counter{}, false
	}
	return CounterOf(key)
}

// HasPassed reports whether the shard has already counted the given tree node of a large collection.
func (c Cursor) HasPassed(node TreeKey) bool { return Cursor(node[:]) < c }

// Encode returns the value to store under the engine key CountCursor.
func (c Cursor) Encode() []byte { return append([]byte{countersFormat}, c...) }

// ParseCursor decodes a stored Cursor. An empty value means that the counting has not begun.
func ParseCursor(value []byte) (Cursor, error) {
	if len(value) == 0 {
		return "", nil
	}
	if err := CheckFormat(value, countersFormat); err != nil {
		return "", fmt.Errorf("the cursor of the counters: %w", err)
	}
	return Cursor(value[1:]), nil
}
