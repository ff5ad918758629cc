package keys

import (
	"bytes"
	"encoding/binary"
	"errors"

	"github.com/miruvor/miruvor/shard/collection"
	"github.com/miruvor/miruvor/shard/partition"
)

// DraftRecord takes the place of the consecutive pieces of a transaction that have built a [collection.Draft] (C45).
//
// It has the layout of a node, with AtMs in place of a version. The data is First, Pieces, NodeBytes, Form, Owner
// and Bytes as uvarints, and then the head. The ID is in the key.
type DraftRecord struct {
	collection.Draft

	// First is the number of the first of those pieces.
	First, Pieces int
	// AtMs is the shard's time at the newest one.
	AtMs uint64
}

// DraftKey returns the engine key of a DraftRecord. It is a [PieceKey] with the draft's ID in place of a number, so it
// follows all pieces of its transaction.
func DraftKey(hash partition.Hash, txnID, draftID uint64) TreeKey {
	k := NodeKey(hash, txnID, draftID)
	k[0] = byte(Pieces)
	return k
}

// IsDraftKey reports whether an engine key is a result of DraftKey.
func IsDraftKey(key []byte) bool {
	return len(key) == TreeKeyBytes && Pieces.Has(key) && collection.IsDraftID((*TreeKey)(key).Number())
}

// AppendDraft encodes a DraftRecord.
func AppendDraft(b []byte, r *DraftRecord) []byte {
	b = AppendNode(b, r.AtMs, nil)
	for _, n := range [...]uint64{uint64(r.First), uint64(r.Pieces), r.NodeBytes, uint64(r.Form), r.Owner, uint64(r.Bytes)} {
		b = binary.AppendUvarint(b, n)
	}
	return append(b, r.Head...)
}

// ParseDraft decodes the record under a DraftKey. The result shares no memory with the arguments.
func ParseDraft(key, value []byte) (DraftRecord, error) {
	atMs, rest, err := ParseNode(value)
	if err != nil {
		return DraftRecord{}, err
	}
	var numbers [6]uint64
	for i := range numbers {
		var ok bool
		if numbers[i], rest, ok = cutUvarint(rest); !ok {
			return DraftRecord{}, errors.New("the record of a draft ends early")
		}
	}
	draft := collection.Draft{
		ID: (*TreeKey)(key).Number(), Head: bytes.Clone(rest), NodeBytes: numbers[2],
		Form: collection.DraftForm(numbers[3]), Owner: numbers[4], Bytes: int(numbers[5]),
	}
	return DraftRecord{Draft: draft, First: int(numbers[0]), Pieces: int(numbers[1]), AtMs: atMs}, nil
}
