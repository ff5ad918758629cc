package collection

import "github.com/miruvor/miruvor/shard/collection/tree"

// The limits of one op (C11). They decide outcomes, so changing one needs a feature level.
const (
	// MaxName bounds the length of a hash's field name, and of a member of a set or sorted set.
	MaxName = 64 << 10
	// MaxValue bounds the value of a field, an element of a list and an entry of a stream.
	MaxValue = 4 << 20
	// MaxOp and MaxReply bound the sizes of an encoded op and of an encoded reply. They leave room for a key in a
	// message of 8 MiB.
	MaxOp    = 8<<20 - 16<<10
	MaxReply = MaxOp
	// MaxNodes bounds the nodes that an op reads. MaxWork bounds the op's total work in its tree, as Tree.Work
	// measures it.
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
