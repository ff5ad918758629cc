package commands

import (
	"bytes"
	"slices"

	"github.com/miruvor/miruvor/router/internal/redis/wire"
	"github.com/miruvor/miruvor/shard/collection"
)

// planOnRange plans a sorted-set command of the form "CMD key min max", such as ZCOUNT.
func planOnRange(code collection.Code, flags uint32) planFunc {
	return func(p *Planner, args [][]byte) Reply {
		op := collection.Op{Code: code, Flags: flags}
		if errText := parseRangeEnds(&op, args[2], args[3]); errText != "" {
			return Fails(errText)
		}
		return p.op(args[1], op)
	}
}

// parseRangeEnds parses the two bounds of a range into the op. The op's flags say whether the bounds are ranks,
// scores or members.
func parseRangeEnds(op *collection.Op, low, high []byte) (errText string) {
	switch {
	case op.Has(collection.ZByLex):
		if !collection.IsLexBound(low) || !collection.IsLexBound(high) {
			return "ERR min or max not valid string range item"
		}
		op.Ints, op.Args = []int64{0, 0}, [][]byte{low, high}
	case op.Has(collection.ZByScore):
		if !appendScoreEnd(op, low, collection.ZMinOpen) || !appendScoreEnd(op, high, collection.ZMaxOpen) {
			return "ERR min or max is not a float"
		}
	default:
		var ok bool
		if op.Ints, ok = parseInts(low, high); !ok {
			return ErrNotInteger
		}
	}
	return ""
}

func appendScoreEnd(op *collection.Op, arg []byte, openFlag uint32) bool {
	arg, open := bytes.CutPrefix(arg, []byte("("))
	if open {
		op.Flags |= openFlag
	}
	score, ok := collection.ParseScoreBound(arg)
	op.Ints = append(op.Ints, collection.FromFloat(score))
	return ok
}

// rangeSyntax describes the syntax of ZRANGE or a similar command, such as ZRANGEBYSCORE.
type rangeSyntax struct {
	// flags holds the op flags that the command's name implies. For example, ZRANGEBYSCORE implies
	// collection.ZByScore.
	flags   uint32
	choices bool // the command takes the options BYSCORE, BYLEX and REV
	stores  bool // the command stores its result, and so takes no WITHSCORES
}

func (s rangeSyntax) plan(p *Planner, args [][]byte) Reply {
	op, errText := s.parse(args[2:])
	if errText != "" {
		return Fails(errText)
	}
	return p.op(args[1], op)
}

// parse reads the two bounds of the range, and the options after them.
func (s rangeSyntax) parse(args [][]byte) (op collection.Op, errText string) {
	op = collection.Op{Code: collection.ZRange, Flags: s.flags}
	limit, errText := s.parseOptions(&op, args[2:])
	byRank := !op.Has(collection.ZByScore | collection.ZByLex)
	switch {
	case errText != "":
		return op, errText
	case byRank && limit != nil && limit[1] != -1:
		return op, "ERR syntax error, LIMIT is only supported in combination with either BYSCORE or BYLEX"
	case op.Has(collection.ZWithScores) && op.Has(collection.ZByLex):
		return op, "ERR syntax error, WITHSCORES not supported in combination with BYLEX"
	case byRank:
		errText = parseRangeEnds(&op, args[0], args[1])
		return op, errText
	case op.Has(collection.ZReverse):
		errText = parseRangeEnds(&op, args[1], args[0])
	default:
		errText = parseRangeEnds(&op, args[0], args[1])
	}
	op.Ints = append(op.Ints, limit...)
	return op, errText
}

// parseOptions sets the flags of the op, and returns the offset and the count of LIMIT.
func (s rangeSyntax) parseOptions(op *collection.Op, options [][]byte) (limit []int64, errText string) {
	for ; len(options) > 0; options = options[1:] {
		canChooseKind := s.choices && !op.Has(collection.ZByScore|collection.ZByLex)
		switch option := wire.Lower(options[0]); {
		case option == "withscores" && !s.stores:
			op.Flags |= collection.ZWithScores
		case option == "limit" && len(options) > 2:
			var ok bool
			if limit, ok = parseInts(options[1:3]...); !ok {
				return nil, ErrNotInteger
			}
			options = options[2:]
		case option == "rev" && s.choices && !op.Has(collection.ZReverse):
			op.Flags |= collection.ZReverse
		case option == "byscore" && canChooseKind:
			op.Flags |= collection.ZByScore
		case option == "bylex" && canChooseKind:
			op.Flags |= collection.ZByLex
		default:
			return nil, ErrSyntax
		}
	}
	return limit, ""
}

func planZRangeStore(p *Planner, args [][]byte) Reply {
	read, errText := rangeSyntax{choices: true, stores: true}.parse(args[3:])
	if errText != "" {
		return Fails(errText)
	}
	read.Flags |= collection.ZWithScores
	return p.compose(args[2:3], args[1:2], func(k *composer) (collection.Value, error) {
		pairs, err := k.run(args[2], read)
		if err != nil {
			return nullValue, err
		}
		return k.storeScored(args[1], collection.ZRangeStore, scoredMembersOf(pairs))
	})
}

type scoredMember struct {
	member []byte
	score  float64
}

func scoredMembersOf(pairs collection.Value) []scoredMember {
	members := make([]scoredMember, 0, pairs.Len/2)
	for pair := range slices.Chunk(pairs.Items, 2) {
		members = append(members, scoredMember{pair[0].Bytes, pair[1].Float})
	}
	return members
}

// storeScored overwrites a key with a sorted set of the given members, and returns the number of members.
func (k *composer) storeScored(key []byte, code collection.Code, members []scoredMember) (collection.Value, error) {
	op := collection.Op{Code: code, Ints: make([]int64, len(members)), Args: make([][]byte, len(members))}
	for i, m := range members {
		op.Ints[i], op.Args[i] = collection.FromFloat(m.score), m.member
	}
	return k.replace(key, op)
}
