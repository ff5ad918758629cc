package commands

import (
	"bytes"

	"github.com/miruvor/miruvor/shard/collection"
)

func setCommands() []Row {
	const (
		perMember = "O(log N) for each member"
		smallest  = "O(M log N) for each set, where M is the size of the smallest"
		first     = "O(M log N) for each set, where M is the size of the first"
		all       = "O(N) where N is the size of all sets"
	)
	row := rowsOf("set")
	return []Row{
		row("sadd", -3, "write denyoom fast", "1.0.0", perMember, "Add members to a set", planOp(collection.SAdd)),
		row("srem", -3, "write fast", "1.0.0", perMember, "Remove members from a set", planOp(collection.SRem)),
		row("spop", -2, "write fast", "1.0.0", perMember, "Remove and return random members of a set", planSPop),
		row("smove", 4, "write fast", "1.0.0", "O(log N)", "Move a member to another set", planSMove).on(twoKeys),
		row("sismember", 3, "readonly fast", "1.0.0", "O(log N)", "Tell whether a set has a member", planOp(collection.SIsMember)),
		row("smismember", -3, "readonly fast", "6.2.0", perMember, "Tell which members a set has", planOp(collection.SMIsMember)),
		row("scard", 2, "readonly fast", "1.0.0", "O(1)", "Count the members of a set", planOp(collection.SCard)),
		row("smembers", 2, "readonly", "1.0.0", "O(N log N)", "Get all members of a set", planOp(collection.SMembers)),
		row("srandmember", -2, "readonly", "1.0.0", perMember, "Get random members of a set", planSRandMember),
		row("sscan", -3, "readonly", "2.8.0", "O(log N + COUNT)", "Go through a set in steps", planMemberScan(collection.SScan, collection.SCard, 1)),

		row("sinter", -2, "readonly", "1.0.0", smallest, "Get the intersection of sets", planSetResult(intersectSets)).on(AllKeys),
		row("sunion", -2, "readonly", "1.0.0", all, "Get the union of sets", planSetResult(uniteSets)).on(AllKeys),
		row("sdiff", -2, "readonly", "1.0.0", first, "Get the difference of sets", planSetResult(subtractSets)).on(AllKeys),
		row("sinterstore", -3, "write denyoom", "1.0.0", smallest, "Store the intersection of sets", planSetStore(intersectSets, collection.SInterStore)).on(AllKeys),
		row("sunionstore", -3, "write denyoom", "1.0.0", all, "Store the union of sets", planSetStore(uniteSets, collection.SUnionStore)).on(AllKeys),
		row("sdiffstore", -3, "write denyoom", "1.0.0", first, "Store the difference of sets", planSetStore(subtractSets, collection.SDiffStore)).on(AllKeys),
		row("sintercard", -3, "readonly", "7.0.0", smallest, "Count the intersection of sets", planSInterCard).on(NumKeysAt(1)),
	}
}

func planSPop(p *Planner, args [][]byte) Reply {
	return planDraw(p, args, collection.SPop, parsePopCount)
}

func planSRandMember(p *Planner, args [][]byte) Reply {
	return planDraw(p, args, collection.SRandMember, parseDrawCount)
}

// planDraw plans SPOP or SRANDMEMBER, which have the form "CMD key [count]".
func planDraw(p *Planner, args [][]byte, code collection.Code, parseCount func([]byte) (int64, string)) Reply {
	if len(args) == 2 {
		return p.op(args[1], collection.Op{Code: code})
	}
	if len(args) > 3 {
		return Fails(ErrSyntax)
	}
	count, errText := parseCount(args[2])
	if errText != "" {
		return Fails(errText)
	}
	return p.op(args[1], collection.Op{Code: code, Ints: []int64{count}})
}

func planSMove(p *Planner, args [][]byte) Reply {
	from, to, member := args[1], args[2], args[3:]
	return p.compose(args[1:3], args[1:3], func(k *composer) (collection.Value, error) {
		size, err := k.run(from, collection.Op{Code: collection.SCard})
		if err != nil || size.Int == 0 { // If the source is empty, reply 0 without checking the destination's type.
			return size, err
		}
		present, err := k.run(to, collection.Op{Code: collection.SIsMember, Args: member})
		if err != nil || bytes.Equal(from, to) {
			return present, err
		}
		if err := k.moveTo(to); err != nil {
			return nullValue, err
		}
		removed, err := k.run(from, collection.Op{Code: collection.SRem, Args: member})
		if err != nil || removed.Int == 0 {
			return removed, err
		}
		_, err = k.run(to, collection.Op{Code: collection.SAdd, Args: member})
		return removed, err
	})
}
