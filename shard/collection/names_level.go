package collection

import "slices"

// NeedsLargeSets reports whether an encoded op stores a field or member of over 64 KiB (C30), or is ZPrune (C31). Such
// an op needs past.Large. A Load is not examined, because it checks the level itself.
func NeedsLargeSets(encoded []byte) bool {
	if code := CodeOf(encoded); !code.Grows() || len(encoded) <= MaxShortName {
		return code == ZPrune
	}
	op, _ := ParseOp(encoded) // The error can be ignored, because a malformed op is refused when it runs.
	return op.storesLargeName()
}

func (op *Op) storesLargeName() bool {
	return slices.ContainsFunc(op.storedNames(), func(name []byte) bool { return len(name) > MaxShortName })
}

// storedNames returns the fields or members that a growing op may add.
func (op *Op) storedNames() (names [][]byte) {
	switch t := op.Code.Type(); {
	case t == Set, t == SortedSet:
		return op.Args
	case op.Code == HIncrBy, op.Code == HIncrByFloat:
		return op.Args[:1]
	case op.Code == HSet, op.Code == HSetNX:
		for pair := range slices.Chunk(op.Args, 2) {
			names = append(names, pair[0])
		}
	}
	return names
}
