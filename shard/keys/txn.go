package keys

import (
	"encoding/binary"

	"github.com/miruvor/miruvor/shard/partition"
)

// The keys under Txn. Hashes are big-endian u32.
//
//	't' 'd' + home's hash + ID   a decision; a split gives it to the child with that hash (X11)
//	't' 'p' + ID + piece (u8)    a piece of a prepared part; a shard with one does not split
const (
	decisionMark = 'd'
	partMark     = 'p'
	txnIDBytes   = 16

	decisionKeyBytes = 2 + 4 + txnIDBytes
	partKeyBytes     = 2 + txnIDBytes + 1
)

// AppendDecision appends the key of the decision on an attempt at a transaction.
func AppendDecision(b []byte, home partition.Hash, id [txnIDBytes]byte) []byte {
	return append(binary.BigEndian.AppendUint32(append(b, byte(Txn), decisionMark), uint32(home)), id[:]...)
}

// ParseDecision decodes an engine key, if it is that of a decision.
func ParseDecision(key []byte) (home partition.Hash, id [txnIDBytes]byte, ok bool) {
	if len(key) != decisionKeyBytes || !Txn.Has(key) || key[1] != decisionMark {
		return 0, id, false
	}
	return partition.Hash(binary.BigEndian.Uint32(key[2:])), [txnIDBytes]byte(key[6:]), true
}

// AppendPart appends the engine key for one piece of a prepared transaction, which is stored in pieces numbered from
// zero.
func AppendPart(b []byte, id [txnIDBytes]byte, piece uint8) []byte {
	return append(append(append(b, byte(Txn), partMark), id[:]...), piece)
}

// ParsePart reports whether an engine key holds a piece of a prepared transaction, and returns the number of the
// piece.
func ParsePart(key []byte) (piece uint8, ok bool) {
	if len(key) != partKeyBytes || !Txn.Has(key) || key[1] != partMark {
		return 0, false
	}
	return key[partKeyBytes-1], true
}
