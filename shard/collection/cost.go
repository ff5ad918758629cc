package collection

// IsOpenEnded reports whether the work of an encoded op may grow with its collection. Any other op
// takes a few paths of the tree for each of its arguments, or removes whole subtrees.
func IsOpenEnded(encoded []byte) bool { return isOpenEnded(CodeOf(encoded), firstInt(encoded)) }

// isOpenEnded takes the first integer of the op, which is the count of a pop.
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
		return true
	}
}

// MayExceedLimits reports whether a valid op can be refused as TooLarge because of what its key holds.
func (op *Op) MayExceedLimits() bool {
	switch op.Code {
	case HMGet: // two values can exceed a reply
		return len(op.Args) > 1
	case LPop, RPop:
		return op.Int(0) > 1
	default:
		return len(op.Args) > fewArgs || isOpenEnded(op.Code, op.Int(0))
	}
}

// fewArgs leaves each argument 64 nodes and 128 KiB of work.
const fewArgs = MaxNodes / 64

// fewElements is the largest count of a pop that is not open-ended.
const fewElements = 16

// firstInt is Op.Int(0) of an encoded op, without an allocation.
func firstInt(encoded []byte) int64 {
	d := decoder{rest: encoded}
	d.byte()
	for range 3 { // flags, time and seed
		d.number()
	}
	if d.count() == 0 {
		return 0
	}
	return d.signed()
}
