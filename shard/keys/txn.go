package keys

import (
	"encoding/binary"

	"github.com/miruvor/miruvor/shard/partition"
)

// Transactions over several shards use two kinds of engine keys:
//
//	't' 'd' + hash (u32, big endian) + ID   a decision to commit or abort
//	't' 'p' + ID + piece number (u8)        a prepared transaction, stored in one or more pieces
//
// In a split, the hash determines which new shard gets the decision (X11). The second kind needs no hash, because a
// shard does not split while it has a prepared transaction.
const (
	decisionMark = 'd'
	partMark     = 'p'
	txnIDBytes   = 16

	decisionKeyBytes = 2 + 4 + txnIDBytes
	partKeyBytes     = 2 + txnIDBytes + 1
)

// AppendDecision appends to b the engine key of a decision: the record of whether a transaction attempt has committed
// or aborted. The argument "home" is a key hash, which selects the shard that makes the decision.
func AppendDecision(b []byte, home partition.Hash, id [txnIDBytes]byte) []byte {
	return append(binary.BigEndian.AppendUint32(append(b, byte(Txn), decisionMark), uint32(home)), id[:]...)
}

// ParseDecision decodes the engine key that stores whether a transaction has committed or aborted. It reports false
// for any other key.
func ParseDecision(key []byte) (home partition.Hash, id [txnIDBytes]byte, ok bool) {
	if len(key) != decisionKeyBytes || !Txn.Has(key) || key[1] != decisionMark {
		return 0, id, false
	}
	return partition.Hash(binary.BigEndian.Uint32(key[2:])), [txnIDBytes]byte(key[6:]), true
}

// AppendPart appends to b an engine key for this shard's part of a prepared transaction. A part is stored in one or
// more pieces, numbered from zero, and each piece has its own key.
func AppendPart(b []byte, id [txnIDBytes]byte, piece uint8) []byte {
	return append(append(append(b, byte(Txn), partMark), id[:]...), piece)
}

// ParsePart reports whether an engine key stores this shard's part of a prepared transaction. A part can be spread
// over several keys, numbered from zero. The result "piece" is this key's number.
func ParsePart(key []byte) (piece uint8, ok bool) {
	if len(key) != partKeyBytes || !Txn.Has(key) || key[1] != partMark {
		return 0, false
	}
	return key[partKeyBytes-1], true
}

// PieceKey returns the engine key of a piece of a large transaction (X34). Key and value have the layout of a node,
// with the time of the piece in place of a version.
func PieceKey(hash partition.Hash, id uint64, number int) TreeKey {
	k := NodeKey(hash, id, uint64(number))
	k[0] = byte(Pieces)
	return k
}

// ParsePieceKey returns the hash and ID in the result of PieceKey. It reports false for any other key.
func ParsePieceKey(key []byte) (hash partition.Hash, id uint64, ok bool) {
	if len(key) != TreeKeyBytes || !Pieces.Has(key) {
		return 0, 0, false
	}
	hash, id = (*TreeKey)(key).Owner()
	return hash, id, true
}
