package commands

import (
	"math/bits"

	"github.com/miruvor/miruvor/router/internal/redis/wire"
	"github.com/miruvor/miruvor/shard/collection"
)

func sortedSetCommands() []Row {
	const (
		perMember = "O(log N) for each member"
		perKey    = "O(log N) for each key and member"
		ranged    = "O(log N + M) for M members"
		removal   = "O(M log N) where M members go or stay, whichever are fewer"
		smallest  = "O(M log N) for each input, where M is the size of the smallest"
		first     = "O(M log N) for each input, where M is the size of the first"
		all       = "O(N log N) where N is the size of all inputs"

		byRank, byScore, byLex, reverse = 0, collection.ZByScore, collection.ZByLex, collection.ZReverse
	)
	row := rowsOf("sorted-set")
	return []Row{
		row("zadd", -4, "write denyoom fast", "1.2.0", perMember, "Add members to a sorted set, or change their scores", planZAdd(collection.ZAdd)),
		row("zincrby", 4, "write denyoom fast", "1.2.0", "O(log N)", "Add to the score of a member", planZAdd(collection.ZIncr)),
		row("zrem", -3, "write fast", "1.2.0", perMember, "Remove members from a sorted set", planOp(collection.ZRem)),
		row("zcard", 2, "readonly fast", "1.2.0", "O(1)", "Count the members of a sorted set", planOp(collection.ZCard)),
		row("zscore", 3, "readonly fast", "1.2.0", "O(log N)", "Get the score of a member", planOp(collection.ZScore)),
		row("zmscore", -3, "readonly fast", "6.2.0", perMember, "Get the scores of members", planOp(collection.ZMScore)),
		row("zrank", -3, "readonly fast", "2.0.0", "O(log N)", "Get the rank of a member, from the lowest score", planZRank(0)),
		row("zrevrank", -3, "readonly fast", "2.0.0", "O(log N)", "Get the rank of a member, from the highest score", planZRank(reverse)),
		row("zrandmember", -2, "readonly", "6.2.0", perMember, "Get random members of a sorted set",
			planDrawPairs(collection.ZRandMember, "withscores", collection.ZWithScores)),
		row("zscan", -3, "readonly", "2.8.0", "O(log N + COUNT)", "Go through a sorted set in steps", planMemberScan(collection.ZScan, collection.ZCard, 2)),

		row("zcount", 4, "readonly fast", "2.0.0", "O(log N)", "Count the members in a range of scores", planOnRange(collection.ZCount, byScore)),
		row("zlexcount", 4, "readonly fast", "2.8.9", "O(log N)", "Count the members in a range of names", planOnRange(collection.ZCount, byLex)),
		row("zrange", -4, "readonly", "1.2.0", ranged, "Get a range of ranks, scores or names", rangeSyntax{choices: true}.plan),
		row("zrevrange", -4, "readonly", "1.2.0", ranged, "Get a range of ranks, highest first", rangeSyntax{flags: reverse}.plan),
		row("zrangebyscore", -4, "readonly", "1.0.5", ranged, "Get a range of scores", rangeSyntax{flags: byScore}.plan),
		row("zrevrangebyscore", -4, "readonly", "2.2.0", ranged, "Get a range of scores, highest first", rangeSyntax{flags: byScore | reverse}.plan),
		row("zrangebylex", -4, "readonly", "2.8.9", ranged, "Get a range of names", rangeSyntax{flags: byLex}.plan),
		row("zrevrangebylex", -4, "readonly", "2.8.9", ranged, "Get a range of names, highest first", rangeSyntax{flags: byLex | reverse}.plan),
		row("zrangestore", -5, "write denyoom", "6.2.0", perMember, "Store a range of a sorted set", planZRangeStore).on(twoKeys),
		row("zremrangebyrank", 4, "write", "2.0.0", removal, "Remove a range of ranks", planOnRange(collection.ZRemRangeByRank, byRank)),
		row("zremrangebyscore", 4, "write", "1.2.0", removal, "Remove a range of scores", planOnRange(collection.ZRemRangeByScore, byScore)),
		row("zremrangebylex", 4, "write", "2.8.9", removal, "Remove a range of names", planOnRange(collection.ZRemRangeByLex, byLex)),

		row("zpopmin", -2, "write fast", "5.0.0", perMember, "Remove and return the members with the lowest scores", planZPop(collection.ZPopMin)),
		row("zpopmax", -2, "write fast", "5.0.0", perMember, "Remove and return the members with the highest scores", planZPop(collection.ZPopMax)),
		row("zmpop", -4, "write", "7.0.0", perKey, "Pop from the first of several sorted sets that has members", sortedSetPops.plan).on(NumKeysAt(1)),
		row("bzpopmin", -3, "write blocking fast", "5.0.0", perKey, "Pop the lowest member, or wait for one", planBlockingPop(collection.ZPopMin)).
			on(allButLastKeys).blocking(blockOnKeys("zset")),
		row("bzpopmax", -3, "write blocking fast", "5.0.0", perKey, "Pop the highest member, or wait for one", planBlockingPop(collection.ZPopMax)).
			on(allButLastKeys).blocking(blockOnKeys("zset")),
		row("bzmpop", -5, "write blocking", "7.0.0", perKey, "Pop from one of several sorted sets, or wait for members", sortedSetPops.planBlocking).
			on(NumKeysAt(2)).blocking(blockOnCounted("zset")),

		row("zunion", -3, "readonly", "6.2.0", all, "Get the union of sorted sets", scoredUnion.planResult).on(NumKeysAt(1)),
		row("zinter", -3, "readonly", "6.2.0", smallest, "Get the intersection of sorted sets", scoredIntersection.planResult).on(NumKeysAt(1)),
		row("zdiff", -3, "readonly", "6.2.0", first, "Get the difference of sorted sets", scoredDifference.planResult).on(NumKeysAt(1)),
		row("zunionstore", -4, "write denyoom", "2.0.0", all, "Store the union of sorted sets", scoredUnion.planStore).on(keyAndNumKeys),
		row("zinterstore", -4, "write denyoom", "2.0.0", smallest, "Store the intersection of sorted sets", scoredIntersection.planStore).on(keyAndNumKeys),
		row("zdiffstore", -4, "write denyoom", "6.2.0", first, "Store the difference of sorted sets", scoredDifference.planStore).on(keyAndNumKeys),
		row("zintercard", -3, "readonly", "7.0.0", smallest, "Count the intersection of sorted sets", planZInterCard).on(NumKeysAt(1)),
	}
}

var zaddFlags = map[string]uint32{
	"nx": collection.ZIfAbsent, "xx": collection.ZIfPresent, "gt": collection.ZIfGreater, "lt": collection.ZIfLess, "ch": collection.ZCountChanged,
}

// planZAdd plans ZADD, and also ZINCRBY, which is the same as ZADD with the option INCR.
func planZAdd(code collection.Code) planFunc {
	return func(p *Planner, args [][]byte) Reply {
		op, pairs := collection.Op{Code: code}, args[2:]
		for ; len(pairs) > 0 && len(pairs[0]) <= len("incr"); pairs = pairs[1:] {
			option := wire.Lower(pairs[0])
			if option == "incr" {
				op.Code = collection.ZIncr
			} else if zaddFlags[option] == 0 {
				break
			}
			op.Flags |= zaddFlags[option]
		}
		switch {
		case len(pairs) == 0 || len(pairs)%2 != 0:
			return Fails(ErrSyntax)
		case op.Has(collection.ZIfAbsent) && op.Has(collection.ZIfPresent):
			return Fails("ERR XX and NX options at the same time are not compatible")
		case bits.OnesCount32(op.Flags&(collection.ZIfAbsent|collection.ZIfGreater|collection.ZIfLess)) > 1:
			return Fails("ERR GT, LT, and/or NX options at the same time are not compatible")
		case op.Code == collection.ZIncr && len(pairs) > 2:
			return Fails("ERR INCR option supports a single increment-element pair")
		}
		op.Ints, op.Args = make([]int64, len(pairs)/2), make([][]byte, len(pairs)/2)
		for i := range op.Args {
			score, ok := parseFloat(pairs[2*i])
			if !ok {
				return Fails(errNotFloat)
			}
			op.Ints[i], op.Args[i] = collection.FromFloat(score), pairs[2*i+1]
		}
		return p.op(args[1], op)
	}
}

func planZRank(flags uint32) planFunc {
	return func(p *Planner, args [][]byte) Reply {
		op := collection.Op{Code: collection.ZRank, Flags: flags, Args: args[2:3]}
		switch {
		case len(args) == 3:
		case len(args) > 4:
			return Fails(ErrArity(p.Name))
		case wire.Lower(args[3]) != "withscore":
			return Fails(ErrSyntax)
		default:
			op.Flags |= collection.ZWithScores
		}
		return p.op(args[1], op)
	}
}

func planZPop(code collection.Code) planFunc {
	return func(p *Planner, args [][]byte) Reply { return planDraw(p, args, code, parsePopCount) }
}
