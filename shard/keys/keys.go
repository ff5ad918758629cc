// Package keys defines the layout of a replica's space: the engine key of everything
// that a shard stores, and the encoding of a record. It has no state.
//
// The space holds replicated state only:
//
//	'c' + number              changes, for watches (feed.go)
//	'c' + 0xff + number       the value of a change, for watches of whole commits (feed.go)
//	'd' + user key            a record, in raw key order
//	'g' + version + ...       garbage: unreachable nodes of a collection (collection.go)
//	'k' + namespace           the counters of a namespace (counters.go)
//	'm' + name                the state machine's metadata
//	'n' + hash + ...          a node of a collection (collection.go)
//	'p' + hash + ...          a piece of a large transaction (txn.go)
//	's' + index               the outcomes of an entry's session writes
//	't' + ...                 prepared parts and decisions of transactions (txn.go)
//	'x' + expiry + user key   when a record expires, in order of time
//
// Only 'u' + number is local: an undo record of package kvnode/store/staging, which no reader of the space sees.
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
	Pieces  Prefix = 'p'
	Session Prefix = 's'
	Txn     Prefix = 't'
	Undo    Prefix = 'u'
	Expiry  Prefix = 'x'
)

// Bounds returns the range [lower, upper) of all engine keys with this prefix.
func (p Prefix) Bounds() (lower, upper []byte) { return []byte{byte(p)}, []byte{byte(p) + 1} }

// These engine keys hold the state machine's metadata. The slices must not be modified.
var (
	// State holds the state machine's own state (fsm.State), such as its applied log position.
	State = []byte{byte(Meta), 's'}
	// Configuration holds the applied membership.
	Configuration = []byte{byte(Meta), 'c'}
	// SessionFloor says how far back the shard can recognize retried writes. It holds a time (u64). The shard may
	// have forgotten any write that was first sent at or before that time.
	SessionFloor = []byte{byte(Meta), 'f'}
	// End describes the log entry at which a split handed the shard over to its children. It is absent until then.
	End = []byte{byte(Meta), 'e'}
	// ExpiryCount holds the number of entries in the expiry index (u64).
	//
	// The key is deleted when the count reaches zero, because a stored zero could make replicas differ. Suppose that
	// the count goes from 0 to 1 and back. A replica that applies both changes in one batch would write nothing,
	// while another would store a zero.
	ExpiryCount = []byte{byte(Meta), 'x'}
	// HistoryBounds holds the metadata of the change history: whether recording is on, and where the stored history
	// begins.
	HistoryBounds = []byte{byte(Meta), 'h'}
	// HadNodes is set to 1 when the shard first stores a large collection as a tree of nodes. From then on, a put
	// must read the old record, in case it has nodes to free (C9). In a split, the new shards inherit this key.
	HadNodes = []byte{byte(Meta), 'n'}
	// Timeline holds the jumps of the shard's time, and what wrong clocks have cost (fsm.Timeline).
	Timeline = []byte{byte(Meta), 'j'}
	// Ancestry says which leaders have written the shard's history, and how far (fsm.Ancestry).
	Ancestry = []byte{byte(Meta), 'a'}
)

// CountCursor is the engine key that stores how far a shard has got in counting its existing keys and bytes by
// namespace. It is absent until the counting begins. The slice must not be modified.
var CountCursor = []byte{byte(Counts)}

// AppendData appends the engine key of a user key to b.
func AppendData(b, key []byte) []byte { return append(append(b, byte(Data)), key...) }

// DataBounds converts the range [start, end) of user keys to a range of engine keys. An empty start or end means no
// limit on that side.
func DataBounds(start, end []byte) (lower, upper []byte) {
	upper = []byte{byte(Data) + 1}
	if len(end) > 0 {
		upper = AppendData(nil, end)
	}
	return AppendData(nil, start), upper
}

// UserKey returns the user key within an engine key that has the prefix Data.
func UserKey(key []byte) []byte { return key[1:] }

// AppendSession appends the engine key of a session record. That record holds the outcomes of the writes in the log
// entry with the given index, so that their retries can be answered.
func AppendSession(b []byte, index uint64) []byte {
	return binary.BigEndian.AppendUint64(append(b, byte(Session)), index)
}

// ParseSession returns the log index in the engine key of a session record. Such a record stores the outcomes of
// writes, so that the shard can answer retries.
func ParseSession(key []byte) (index uint64, err error) {
	if len(key) != 9 {
		return 0, fmt.Errorf("the key of a session record has %d bytes", len(key))
	}
	return binary.BigEndian.Uint64(key[1:]), nil
}

// AppendExpiry appends the engine key of a user key's entry in the expiry index. The value of that entry is the
// record's version (u64, little endian).
func AppendExpiry(b []byte, expiry uint64, key []byte) []byte {
	return append(binary.BigEndian.AppendUint64(append(b, byte(Expiry)), expiry), key...)
}

// TimeOfExpiry returns the time in a key of the expiry index, or zero if the key is too short.
func TimeOfExpiry(key []byte) uint64 {
	if len(key) < 9 {
		return 0
	}
	return binary.BigEndian.Uint64(key[1:])
}

// ParseExpiry decodes an entry of the expiry index. The returned user key points into the engine key.
func ParseExpiry(key, value []byte) (expiry uint64, user []byte, version uint64, err error) {
	if len(key) < 10 || len(value) != 8 {
		return 0, nil, 0, errors.New("an entry in the index of expiries is too short")
	}
	return binary.BigEndian.Uint64(key[1:]), key[9:], binary.LittleEndian.Uint64(value), nil
}
