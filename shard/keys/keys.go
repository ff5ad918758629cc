// Package keys defines the layout of a replica's space: the engine key of everything
// that a shard stores, and the encoding of a record. It has no state.
//
// The space holds replicated state only:
//
//	'c' + number              changes, for watches (feed.go)
//	'd' + user key            a record, in raw key order
//	'g' + version + ...       garbage: unreachable nodes of a collection (collection.go)
//	'k' + namespace           the counters of a namespace (counters.go)
//	'm' + name                the state machine's metadata
//	'n' + hash + ...          a node of a collection (collection.go)
//	's' + index               the outcomes of an entry's session writes
//	't' + ...                 prepared parts and decisions of transactions (txn.go)
//	'x' + expiry + user key   when a record expires, in order of time
//
// Indexes and expiries are big-endian u64. A new prefix needs a feature level (L3).
package keys

import (
	"encoding/binary"
	"errors"
	"fmt"
)

// Prefix is the first byte of an engine key. It says what the key holds.
type Prefix byte

// These are all the key prefixes of a replica's space. No other package defines a prefix.
const (
	History Prefix = 'c'
	Data    Prefix = 'd'
	Garbage Prefix = 'g'
	Counts  Prefix = 'k'
	Meta    Prefix = 'm'
	Nodes   Prefix = 'n'
	Session Prefix = 's'
	Txn     Prefix = 't'
	Expiry  Prefix = 'x'
)

// Bounds are the engine's bounds of all keys with the prefix.
func (p Prefix) Bounds() (lower, upper []byte) { return []byte{byte(p)}, []byte{byte(p) + 1} }

// The keys under Meta. They must not be modified.
var (
	// State holds the applied state.
	State = []byte{byte(Meta), 's'}
	// Configuration holds the applied membership.
	Configuration = []byte{byte(Meta), 'c'}
	// SessionFloor holds the time up to which sessions may have been evicted (u64).
	SessionFloor = []byte{byte(Meta), 'f'}
	// End holds the entry with which the shard ended in a split. It is absent until then.
	End = []byte{byte(Meta), 'e'}
	// ExpiryCount holds the number of keys under Expiry (u64). It is absent at zero, so that
	// the contents of a space do not depend on batch boundaries.
	ExpiryCount = []byte{byte(Meta), 'x'}
	// HistoryBounds is the key of the record that says whether the shard records changes, and which changes are
	// stored under the prefix History.
	HistoryBounds = []byte{byte(Meta), 'h'}
	// HadNodes is present, with the value 1, once the shard or a shard from which it was split has stored a tree node
	// of a collection (C9).
	HadNodes = []byte{byte(Meta), 'n'}
)

// CountCursor is the engine key of the Cursor. The record is absent until the shard begins to count. The slice must
// not be modified.
var CountCursor = []byte{byte(Counts)}

// AppendData appends the engine key of a user key to b.
func AppendData(b, key []byte) []byte { return append(append(b, byte(Data)), key...) }

// DataBounds are the engine's bounds of the user keys in [start, end); empty means open.
func DataBounds(start, end []byte) (lower, upper []byte) {
	upper = []byte{byte(Data) + 1}
	if len(end) > 0 {
		upper = AppendData(nil, end)
	}
	return AppendData(nil, start), upper
}

// UserKey returns the user key within an engine key that has the prefix Data.
func UserKey(key []byte) []byte { return key[1:] }

// AppendSession appends the engine key of the session record for the given log index.
func AppendSession(b []byte, index uint64) []byte {
	return binary.BigEndian.AppendUint64(append(b, byte(Session)), index)
}

// ParseSession returns the index in a key under Session.
func ParseSession(key []byte) (index uint64, err error) {
	if len(key) != 9 {
		return 0, fmt.Errorf("the key of a session record has %d bytes", len(key))
	}
	return binary.BigEndian.Uint64(key[1:]), nil
}

// AppendExpiry appends the key under which the expiry index lists a user key. Its value is the
// record's version (u64, little endian).
func AppendExpiry(b []byte, expiry uint64, key []byte) []byte {
	return append(binary.BigEndian.AppendUint64(append(b, byte(Expiry)), expiry), key...)
}

// ParseExpiry decodes an entry of the expiry index. The returned user key points into the engine key.
func ParseExpiry(key, value []byte) (expiry uint64, user []byte, version uint64, err error) {
	if len(key) < 10 || len(value) != 8 {
		return 0, nil, 0, errors.New("an entry in the index of expiries is too short")
	}
	return binary.BigEndian.Uint64(key[1:]), key[9:], binary.LittleEndian.Uint64(value), nil
}
