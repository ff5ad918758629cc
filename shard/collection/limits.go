package collection

import (
	"cmp"

	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/internal/redislimit"
	"github.com/miruvor/miruvor/internal/threshold"
	"github.com/miruvor/miruvor/shard/collection/tree"
	"github.com/miruvor/miruvor/shard/internal/past"
)

// The limits of one op (C11). They decide whether an op succeeds, and all replicas must agree on that. So changing a
// limit needs a new feature level.
const (
	// MaxName bounds the length of a hash's field name, and of a member of a set or sorted set.
	MaxName = MaxValue
	// MaxShortName takes the place of MaxName below past.Large.
	MaxShortName = 64 << 10
	// MaxField bounds a field's name and value together. They must fit into one Piece, in a reply and in an op, or the
	// hash could not be backed up and restored.
	MaxField = MaxValue + MaxShortName
	// MaxValue is the maximum size in bytes of one hash value, list element or stream entry.
	MaxValue = 4 << 20
	// MaxOp and MaxReply bound the sizes of an encoded op and of an encoded reply. They are 16 KiB short of 8 MiB, so
	// that the key also fits into a message of 8 MiB.
	MaxOp    = 8<<20 - 16<<10
	MaxReply = MaxOp
	// MaxNodes bounds how many nodes of a collection's B+tree an op may read. MaxWork bounds the op's cost: the bytes
	// read and decoded, plus a charge for each lookup and change (see Tree.Work).
	MaxNodes = 1 << 16
	MaxWork  = 128 << 20
)

var treeLimits = tree.Limits{
	NodeBytes: 1 << 10, RootLeafBytes: 4 << 10, InlineBytes: 256,
	Reads: MaxNodes, Work: MaxWork,
}

// inlineKeyBytes is the longest key that a leaf holds itself, from past.Large on (C30). It is far above InlineBytes,
// because finding a long key costs a further read, and usual jobs should not pay that.
var inlineKeyBytes = threshold.Size{Normal: 4 << 10, Tiny: 256}

func checkNames(names ...[]byte) error { return checkNamesAt(level.Newest, names...) }

func checkNamesAt(l level.Level, names ...[]byte) error {
	limit := MaxName
	if l < past.Large {
		limit = MaxShortName
	}
	for _, name := range names {
		if len(name) > limit {
			return tooLarge(redislimit.Member, "a field, member or name has %d bytes, and the limit is %d: use a shorter one", len(name), limit)
		}
	}
	return nil
}

func checkField(l level.Level, name, value []byte) error {
	if err := cmp.Or(checkNamesAt(l, name), checkValues(value)); err != nil {
		return err
	}
	if size := len(name) + len(value); size > MaxField {
		return tooLarge(redislimit.Member, "a field and its value have %d bytes together, and the limit is %d: use a shorter field", size, MaxField)
	}
	return nil
}

func checkValues(values ...[]byte) error {
	for _, value := range values {
		if len(value) > MaxValue {
			return tooLarge(redislimit.Value, "a value has %d bytes, and the limit is %d: split it", len(value), MaxValue)
		}
	}
	return nil
}

// MaxLeadMs is far more than working clocks and delays can put a timestamp ahead of a shard's time.
const MaxLeadMs = 60 * 1000
