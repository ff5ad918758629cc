package collection

import "github.com/miruvor/miruvor/shard/collection/tree"

// The limits of one op (C11). They decide whether an op succeeds, and all replicas must agree on that. So changing a
// limit needs a new feature level.
const (
	// MaxName bounds the length of a hash's field name, and of a member of a set or sorted set.
	MaxName = 64 << 10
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

func checkNames(names ...[]byte) error {
	for _, name := range names {
		if len(name) > MaxName {
			return tooLarge("a field, member or name has %d bytes, and the limit is %d: use a shorter one", len(name), MaxName)
		}
	}
	return nil
}

func checkValues(values ...[]byte) error {
	for _, value := range values {
		if len(value) > MaxValue {
			return tooLarge("a value has %d bytes, and the limit is %d: split it", len(value), MaxValue)
		}
	}
	return nil
}

// MaxLeadMs is far more than working clocks and delays can put a timestamp ahead of a shard's time.
const MaxLeadMs = 60 * 1000
