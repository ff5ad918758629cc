package collection

import (
	"math"
	"slices"

	"github.com/miruvor/miruvor/shard/collection/tree"
)

func validScoredMembers(op *Op) error {
	if len(op.Ints) != len(op.Args) {
		return invalid("%s has %d scores for %d members", op.Code, len(op.Ints), len(op.Args))
	}
	for i := range op.Ints {
		if math.IsNaN(op.Float(i)) {
			return invalid("a score of %s is not a number", op.Code)
		}
	}
	return checkNames(op.Args...)
}

func zsetAdd(c *call, op *Op) error {
	z := c.zset()
	count := uint64(0)
	for i, member := range op.Args {
		score := op.Float(i)
		switch old, found := z.score(member); {
		case !allowsScore(op, found, old, score):
		case !found:
			z.insert(member, score)
			count++
		case score != old:
			z.move(member, old, score)
			if op.Has(ZCountChanged) {
				count++
			}
		}
	}
	c.reply.Count(count)
	return nil
}

func zsetIncrement(c *call, op *Op) error {
	z, member, score := c.zset(), op.Args[0], op.Float(0)
	old, found := z.score(member)
	if found {
		score += old
	}
	switch {
	case math.IsNaN(score) && !op.Has(ZIfAbsent):
		return failed("ERR resulting score is not a number (NaN)")
	case !allowsScore(op, found, old, score):
		c.reply.Null()
		return nil
	case !found:
		z.insert(member, score)
	case score != old:
		z.move(member, old, score)
	}
	c.reply.Double(score)
	return nil
}

// allowsScore reports whether ZADD's options NX, XX, GT and LT allow a member to get the new score.
func allowsScore(op *Op, found bool, old, score float64) bool {
	switch {
	case !found:
		return !op.Has(ZIfPresent)
	case op.Has(ZIfGreater) && score <= old, op.Has(ZIfLess) && score >= old:
		return false
	}
	return !op.Has(ZIfAbsent)
}

func zsetRemove(c *call, op *Op) error {
	removed := uint64(0)
	for _, member := range op.Args {
		if c.zset().remove(member) {
			removed++
		}
	}
	c.reply.Count(removed)
	return nil
}

func zsetLen(c *call, _ *Op) error {
	if c.typ == Set {
		c.reply.Count(c.tree.Len())
	} else {
		c.reply.Count(c.zset().len())
	}
	return nil
}

func zsetScore(c *call, op *Op) error {
	c.replyScore(c.zset().score(op.Args[0]))
	return nil
}

func zsetScores(c *call, op *Op) error {
	c.reply.Begin(KindArray)
	for _, member := range op.Args {
		c.replyScore(c.zset().score(member))
	}
	c.reply.End()
	return nil
}

func (c *call) replyScore(score float64, found bool) {
	if found {
		c.reply.Double(score)
	} else {
		c.reply.Null()
	}
}

func zsetRank(c *call, op *Op) error {
	z, member := c.zset(), op.Args[0]
	score, found := z.score(member)
	switch {
	case !found && op.Has(ZWithScores):
		c.reply.NullArray()
		return nil
	case !found:
		c.reply.Null()
		return nil
	}
	rank := z.below(sortable(score), member)
	if op.Has(ZReverse) {
		rank = z.len() - 1 - rank
	}
	if !op.Has(ZWithScores) {
		c.reply.Count(rank)
		return nil
	}
	c.reply.Begin(KindArray)
	c.reply.Count(rank)
	c.reply.Double(score)
	c.reply.End()
	return nil
}

func zsetRandom(c *call, op *Op) error {
	z, count := c.zset(), op.Int(0)
	switch size := z.len(); {
	case len(op.Ints) == 0 && size == 0:
		c.reply.Null()
	case len(op.Ints) == 0:
		member, _ := z.at(c.random(size))
		c.reply.Bulk(member)
	case size == 0 || (count > 0 && uint64(count) >= size):
		c.replyScored(z.members(ranks{0, size}, true), op.Has(ZWithScores))
	default:
		drawn, err := c.drawRanks(size, count)
		if err != nil {
			return err
		}
		c.replyScored(func(yield func([]byte, float64) bool) {
			for _, rank := range drawn {
				if !yield(z.at(rank)) {
					return
				}
			}
		}, op.Has(ZWithScores))
	}
	return nil
}

// zsetScan returns a small set whole and in the order of its scores, as Redis does.
func zsetScan(c *call, op *Op) error {
	z := c.zset()
	var entries []tree.Entry
	if z.len() <= oneStepElements && op.Int(0) == 0 && !c.hasLongElement(z.names(), z.tree.Len(), len(byScore)+scoreBytes) {
		entries = slices.Collect(z.tree.Ascend(z.names(), z.tree.Len()))
	}
	var keys [][]byte
	next := uint64(0)
	if entries == nil || keyBytesOf(entries) > maxStepBytes {
		keys, next = z.scanStep(uint64(op.Int(0)), uint64(op.Int(1)))
	} else {
		for _, e := range entries {
			keys = append(keys, e.Key())
		}
	}
	c.reply.Begin(KindArray)
	c.reply.Count(next)
	c.reply.Begin(KindArray)
	var text []byte
	for _, key := range keys {
		text = AppendScore(text[:0], decodeScore(scoreInKey(key)))
		c.reply.Bulk(memberInKey(key))
		c.reply.Bulk(text)
	}
	c.reply.End()
	c.reply.End()
	return nil
}

// scanStep returns the members from a cursor on, as keys of the index by score.
func (z zset) scanStep(cursor, count uint64) (keys [][]byte, next uint64) {
	if z.hasStale() {
		count = min(count, fewArgs) // each name may need a lookup
	}
	next = z.scanNames(byName, z.names(), cursor, count, func(e tree.Entry) {
		if !z.isStale(e) {
			keys = append(keys, scoreKey(sortable(decodeScore(e.Value())), nameOf(byName, e.Key())))
		}
	})
	return keys, next
}

func keyBytesOf(entries []tree.Entry) (sum int) {
	for _, e := range entries {
		sum += e.KeySize()
	}
	return sum
}

// setScore is the score that every member of a plain set has when the set is an input of ZUNION, ZINTER or ZDIFF.
const setScore = 1

func zsetInputScores(c *call, op *Op) error {
	if c.typ != Set {
		return zsetScores(c, op)
	}
	c.reply.Begin(KindArray)
	for _, member := range op.Args {
		_, found := c.tree.Get(nameKey("", member))
		c.replyScore(setScore, found)
	}
	c.reply.End()
	return nil
}

func zsetInputPage(c *call, op *Op) error {
	pageMembers := uint64(c.pageLen(op, 4096))
	offset, size := uint64(op.Int(0)), 0
	add := func(member []byte, score float64) bool {
		c.reply.Bulk(member)
		c.reply.Double(score)
		size += len(member)
		return size < maxStepBytes
	}
	c.reply.Begin(KindPairs)
	if z := c.zset(); c.typ != Set {
		z.members(ranks{0, z.len()}.window(offset, pageMembers, false), false)(add)
	} else {
		page := c.walk(ranks{0, c.tree.Len()}.window(offset, pageMembers, false), false)
		page(func(e tree.Entry) bool { return add(nameOf("", e.Key()), setScore) })
	}
	c.reply.End()
	return nil
}
