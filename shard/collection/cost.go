package collection

// IsOpenEnded reports whether the cost of an encoded op may grow with the size of its collection. For example, it is
// true for HGETALL and false for HGET. An op that removes whole subtrees of the collection's B+tree, such as LTRIM,
// counts as cheap.
func IsOpenEnded(encoded []byte) bool { return isOpenEnded(CodeOf(encoded), firstInt(encoded)) }

// isOpenEnded reports whether an op's cost can grow with the size of its collection, however small the op itself is.
// "count" matters only for a pop, and is the number of elements to pop.
func isOpenEnded(code Code, count int64) bool {
	switch code {
	case HSet, HSetNX, HDel, HIncrBy, HIncrByFloat, HGet, HMGet, HExists, HStrLen, HLen,
		HExpire, HPersist, HPTTL, HPExpiresAt,
		SAdd, SRem, SIsMember, SMIsMember, SCard,
		LPush, RPush, SortStore, LLen, LIndex, LSet, LTrim,
		ZAdd, ZIncr, ZRem, ZCard, ZScore, ZMScore, ZRank, ZCount,
		XAdd, XDel, XAck, XLen, Load, Rename:
		return false
	case LPop, RPop, SPop, ZPopMin, ZPopMax:
		return count > fewElements
	default:
		return !code.OnString()
	}
}

// MayExceedLimits reports whether a valid op can be refused as TooLarge because of what its key holds.
func (op *Op) MayExceedLimits() bool {
	switch op.Code {
	case HMGet: // as few as two values can exceed the size limit of a reply
		return len(op.Args) > 1
	case LPop, RPop, SPop, ZPopMin, ZPopMax:
		return op.Int(0) > 1
	default:
		return len(op.Args) > fewArgs || isOpenEnded(op.Code, op.Int(0))
	}
}

// An op with at most fewArgs arguments is unlikely to exceed the cost limits MaxNodes and MaxWork. For each argument,
// such an op can afford 64 reads of B+tree nodes and 128 KiB of work.
const fewArgs = MaxNodes / 64

// fewElements is the largest count for which a pop is treated as cheap. A larger pop is treated like an op whose cost
// grows with the size of the collection (see IsOpenEnded).
const fewElements = 16

// LeastReplyBytes returns the minimum size of the reply if the encoded op succeeds. The bound does not depend on what
// the key holds.
func LeastReplyBytes(encoded []byte) int {
	const nullBytes, intBytes = 1, 2
	switch CodeOf(encoded) {
	case HExpire, HPersist, HPTTL, HPExpiresAt, SMIsMember:
		return intBytes * countArgs(encoded)
	case HMGet, ZMScore:
		return nullBytes * countArgs(encoded)
	default:
		return nullBytes
	}
}

// firstInt is Op.Int(0) of an encoded op, without an allocation.
func firstInt(encoded []byte) int64 {
	d := decoderAtInts(encoded)
	if d.count() == 0 {
		return 0
	}
	return d.signed()
}

// countArgs is len(Op.Args) of an encoded op, without an allocation.
func countArgs(encoded []byte) int {
	d := decoderAtInts(encoded)
	for range d.count() {
		d.signed()
	}
	return d.count()
}

func decoderAtInts(encoded []byte) decoder {
	d := decoder{rest: encoded}
	d.byte()
	for range 3 { // skip the flags, the time and the seed
		d.number()
	}
	return d
}
