package collection

// These are the ops of sorted sets. A score is passed in Op.Ints, as the bits of a float64. The replies are those of
// the Redis commands.
//
// By default, a range covers the ranks from Ints[0] to Ints[1], as in a list. With ZByScore it covers the scores from
// Ints[0] to Ints[1]. With ZByLex it covers the members from Args[0] to Args[1]; see IsLexBound.
const (
	// ZAdd sets the score of each member in Args to the corresponding value in Ints. ZIncr adds Ints[0] to the score
	// of Args[0].
	ZAdd  Code = 112
	ZIncr Code = 113
	// ZRem removes the members in Args.
	ZRem  Code = 114
	ZCard Code = 115
	// ZScore returns the score of Args[0]. ZMScore returns the scores of all members in Args.
	ZScore  Code = 116
	ZMScore Code = 117
	// ZRank returns the rank of Args[0]. It accepts the flags ZReverse and ZWithScores.
	ZRank Code = 118
	// ZCount counts the members in a range.
	ZCount Code = 119
	// ZRange returns the members in a range. It accepts the flags ZReverse and ZWithScores. Ints[2] and Ints[3], if
	// present, are the offset and the count of LIMIT.
	ZRange Code = 120
	// These three ops remove the members in a range. They differ only in their keyspace events.
	ZRemRangeByRank  Code = 121
	ZRemRangeByScore Code = 122
	ZRemRangeByLex   Code = 123
	// ZPopMin and ZPopMax return a member and its score. If Ints[0] is given, they return up to that many such pairs.
	ZPopMin Code = 124
	ZPopMax Code = 125
	// ZRandMember returns random members. Ints[0] is the count; without it, the op returns one member. The op accepts
	// the flag ZWithScores.
	ZRandMember Code = 126
	// ZScan implements ZSCAN. Ints[0] is the cursor, and Ints[1] is the COUNT option. The op returns the next cursor,
	// and members with their scores.
	ZScan Code = 127

	// These four ops replace whatever the key holds with a sorted set. Its members are in Args, and their scores in
	// Ints. The ops differ only in their keyspace events.
	ZUnionStore Code = 128
	ZInterStore Code = 129
	ZDiffStore  Code = 130
	ZRangeStore Code = 131

	// These three ops read the inputs of ZUNION, ZINTER and ZDIFF. They also work on a set, whose members have the
	// score 1. ZInputLen is like ZCard, and ZInputScores is like ZMScore. ZInputPage skips Ints[0] members and
	// returns a page of members with their scores. The page is empty at the end.
	ZInputLen    Code = 132
	ZInputScores Code = 133
	ZInputPage   Code = 134

	// ZPrune deletes some stale names (zset_trim.go), and replies 0. It changes no member.
	ZPrune Code = 135
)

// These flags hold the options of the ops on sorted sets.
const (
	// ZIfAbsent, ZIfPresent, ZIfGreater, ZIfLess and ZCountChanged are NX, XX, GT, LT and CH of ZADD.
	ZIfAbsent uint32 = 1 << iota
	ZIfPresent
	ZIfGreater
	ZIfLess
	ZCountChanged

	ZByScore
	ZByLex
	// ZMinOpen and ZMaxOpen exclude an end of a range of scores.
	ZMinOpen
	ZMaxOpen
	// ZReverse reverses the order, so that the member with the highest score has rank 0. It does not swap the bounds
	// of a score range or lexicographical range: the lower bound always comes first in the op's arguments.
	ZReverse
	ZWithScores
)

const fewerRemovals = "remove the range in parts of 10,000 members, with ZREMRANGEBYRANK"

var sortedSetLayout = layout{
	ops: []spec{
		{code: ZAdd, name: "zadd", event: "zadd", does: writes | grows, args: 1, valid: validScoredMembers, run: zsetAdd, remedy: fewerMembers},
		{code: ZIncr, name: "zincr", event: "zincr", does: reads | writes | grows, args: 1, valid: validScoredMembers, run: zsetIncrement},
		{code: ZRem, name: "zrem", event: "zrem", does: writes, args: 1, run: zsetRemove, remedy: fewerMembers},
		{code: ZCard, name: "zcard", does: reads, run: zsetLen},
		{code: ZScore, name: "zscore", does: reads, args: 1, run: zsetScore},
		{code: ZMScore, name: "zmscore", does: reads, args: 1, run: zsetScores, remedy: fewerMembers},
		{code: ZRank, name: "zrank", does: reads, args: 1, run: zsetRank},
		{code: ZCount, name: "zcount", does: reads, valid: validMemberRange, run: zsetCount},
		{code: ZRange, name: "zrange", does: reads, valid: validMemberRange, run: zsetRange, remedy: smallerRange},
		removeRangeSpec(ZRemRangeByRank, "zremrangebyrank"),
		removeRangeSpec(ZRemRangeByScore, "zremrangebyscore"),
		removeRangeSpec(ZRemRangeByLex, "zremrangebylex"),
		{code: ZPopMin, name: "zpopmin", event: "zpopmin", does: reads | writes, valid: validPopCount, run: zsetPop},
		{code: ZPopMax, name: "zpopmax", event: "zpopmax", does: reads | writes, valid: validPopCount, run: zsetPop},
		{code: ZRandMember, name: "zrandmember", does: reads, run: zsetRandom},
		{
			code: ZGeoSearch, name: "geosearch", does: reads | outsideLog, ints: 6, valid: validGeoSearch,
			run: zsetGeoSearch, remedy: "search a smaller area",
		},
		{code: ZScan, name: "zscan", does: reads, ints: 2, run: zsetScan},
		storeSortedSpec(ZUnionStore, "zunionstore"),
		storeSortedSpec(ZInterStore, "zinterstore"),
		storeSortedSpec(ZDiffStore, "zdiffstore"),
		storeSortedSpec(ZRangeStore, "zrangestore"),
		{code: ZInputLen, name: "zinputlen", does: reads, also: []Type{Set}, run: zsetLen},
		{code: ZInputScores, name: "zinputscores", does: reads, also: []Type{Set}, args: 1, run: zsetInputScores},
		{code: ZInputPage, name: "zinputpage", does: reads, also: []Type{Set}, ints: 1, run: zsetInputPage},
		{code: ZPrune, name: "zprune", does: writes, run: zsetPrune},
	},
	size:    func(c *call) uint64 { return c.zset().len() },
	dump:    dumpSortedSet,
	load:    loadSortedSet,
	splices: sortedSetSplices,
	check:   func(c *call) error { return c.zset().check() },
}

func removeRangeSpec(code Code, name string) spec {
	return spec{code: code, name: name, event: name, does: writes, valid: validMemberRange, run: zsetRemoveRange, remedy: fewerRemovals}
}

func storeSortedSpec(code Code, name string) spec {
	return spec{code: code, name: name, event: name, does: writes | grows | replaces, args: 1, valid: validScoredMembers, run: zsetAdd}
}

func dumpSortedSet(c *call, from uint64, add func(Element) bool) {
	z := c.zset()
	for member, score := range z.members(ranks{min(from, z.len()), z.len()}, false) {
		if !add(Element{member, AppendScore(nil, score)}) {
			return
		}
	}
}

func loadSortedSet(c *call, e Element) error {
	if len(e) != 2 {
		return invalid("an element of a sorted set has %d words instead of a member and a score", len(e))
	}
	if err := checkNamesAt(c.level, e[0]); err != nil {
		return err
	}
	score, ok := ParseScore(e[1])
	if !ok {
		return invalid("the score %.64q is not a valid float", e[1])
	}
	z := c.zset()
	if _, found := z.score(e[0]); found {
		return invalid("the member %.64q occurs twice", e[0])
	}
	z.insert(e[0], score)
	return nil
}
