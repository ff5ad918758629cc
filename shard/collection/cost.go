package collection

// IsOpenEnded reports whether the work of an encoded op may grow with its collection. Any other op
// takes a few paths of the tree for each of its arguments, or removes whole subtrees.
func IsOpenEnded(encoded []byte) bool {
	switch CodeOf(encoded) {
	case HSet, HSetNX, HDel, HIncrBy, HIncrByFloat, HGet, HMGet, HExists, HStrLen, HLen,
		HExpire, HPersist, HPTTL, HPExpiresAt,
		SAdd, SRem, SIsMember, SMIsMember, SCard,
		LPush, RPush, SortStore, LLen, LIndex, LSet, LTrim,
		ZAdd, ZIncr, ZRem, ZCard, ZScore, ZMScore, ZRank, ZCount,
		XAdd, XDel, XAck, XLen, Load, Rename:
		return false
	case LPop, RPop, SPop, ZPopMin, ZPopMax:
		return firstInt(encoded) > fewElements
	default:
		return true
	}
}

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
