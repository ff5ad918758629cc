package collection

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"github.com/miruvor/miruvor/internal/threshold"
	"github.com/miruvor/miruvor/shard/internal/past"
)

var (
	zsetMember = rapid.OneOf(rapid.StringMatching(`[a-h]{0,2}`), rapid.SampledFrom([]string{"a\x00", "\xff", strings.Repeat("long", 20)}), longMember)
	longMember = rapid.Map(rapid.StringMatching(`[a-d]{0,2}`), func(end string) string { return strings.Repeat("c", 300) + end })
	anyScore   = rapid.SampledFrom([]float64{0, 1, 2, 3, -1, -2, 0.1, 1e300, -1e-300, math.Nextafter(1, 2), math.Inf(1), math.Inf(-1)})
	lexBound   = rapid.StringMatching(`-|\+|[\[(][a-h]{0,2}`)
)

type zsetModel struct {
	key    *modelKey
	scores map[string]float64
	// score draws the scores of members. Ranges of members need them all equal.
	score     *rapid.Generator[float64]
	sameScore bool
}

func TestASortedSetBehavesLikeASortedMap(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		if rapid.Bool().Draw(t, "tiny") {
			defer threshold.UseTiny()()
		}
		m := &zsetModel{key: newModelKey(t), scores: map[string]float64{}, score: anyScore, sameScore: rapid.Bool().Draw(t, "same score")}
		if m.sameScore {
			m.score = rapid.Just(0.0)
		}
		t.Repeat(map[string]func(*rapid.T){
			"add": m.add, "add more": m.add, "increment": m.increment, "remove": m.remove, "lookup": m.lookup,
			"range": m.readRange, "remove range": m.removeRange, "pop": m.pop, "random": m.random,
			"scan":   m.scan,
			"prune":  func(*rapid.T) { m.key.run(Op{Code: ZPrune}) },
			"reload": func(*rapid.T) { m.key.reload() },
			"": func(t *rapid.T) {
				m.key.expectPlain(Op{Code: ZRange, Flags: ZWithScores, Ints: []int64{0, -1}}, "%s", m.withScores(m.sorted()))
				m.key.expectPlain(Op{Code: ZInputPage, Ints: []int64{2}}, "%s", m.withScores(between(m.sorted(), 2, -1)))
				m.key.expectPlain(Op{Code: ZCard}, "%d", len(m.scores))
				if m.key.stored.Exists != (len(m.scores) > 0) {
					t.Fatalf("the key exists: %v, with %d members", m.key.stored.Exists, len(m.scores))
				}
			},
		})
	})
}

func (m *zsetModel) sorted() []string {
	return slices.SortedFunc(maps.Keys(m.scores), func(a, b string) int { return cmp.Or(cmp.Compare(m.scores[a], m.scores[b]), cmp.Compare(a, b)) })
}

func (m *zsetModel) withScores(members []string) (words []string) {
	for _, member := range members {
		words = append(words, fmt.Sprintf("%q %v", member, m.scores[member]))
	}
	return words
}

func (m *zsetModel) drop(members []string) {
	for _, member := range members {
		delete(m.scores, member)
	}
}

var addCondition = rapid.SampledFrom([]uint32{0, 0, 0, ZIfAbsent, ZIfPresent, ZIfGreater, ZIfLess, ZIfPresent | ZIfGreater})

// set reports whether the conditions allow the score.
func (m *zsetModel) set(op *Op, member string, score float64) bool {
	old, found := m.scores[member]
	if (op.Has(ZIfAbsent) && found) || (op.Has(ZIfPresent) && !found) || (found && ((op.Has(ZIfGreater) && score <= old) || (op.Has(ZIfLess) && score >= old))) {
		return false
	}
	m.scores[member] = score
	return true
}

func (m *zsetModel) add(t *rapid.T) {
	members := rapid.SliceOfN(zsetMember, 1, 40).Draw(t, "members")
	op := Op{Code: ZAdd, Flags: addCondition.Draw(t, "flags") | rapid.SampledFrom([]uint32{0, ZCountChanged}).Draw(t, "ch"), Args: argsOf(members...)}
	size, changed := len(m.scores), 0
	for _, member := range members {
		score := m.score.Draw(t, "score")
		op.Ints = append(op.Ints, FromFloat(score))
		old, found := m.scores[member]
		if m.set(&op, member, score) && (!found || old != score) {
			changed++
		}
	}
	if op.Has(ZCountChanged) {
		m.key.expectPlain(op, "%d", changed)
	} else {
		m.key.expectPlain(op, "%d", len(m.scores)-size)
	}
	if changed == 0 && m.key.last.Effect != Unchanged {
		t.Fatalf("the key was written without a change")
	}
}

func (m *zsetModel) increment(t *rapid.T) {
	member, delta := zsetMember.Draw(t, "member"), m.score.Draw(t, "delta")
	op := Op{Code: ZIncr, Flags: addCondition.Draw(t, "flags"), Ints: []int64{FromFloat(delta)}, Args: argsOf(member)}
	switch score := m.scores[member] + delta; {
	case math.IsNaN(score) && !op.Has(ZIfAbsent):
		m.key.expectPlain(op, "ERR resulting score is not a number (NaN)")
	case m.set(&op, member, score):
		m.key.expectPlain(op, "%v", score)
	default:
		m.key.expectPlain(op, "nil")
	}
}

func (m *zsetModel) remove(t *rapid.T) {
	members, size := rapid.SliceOfN(zsetMember, 1, 10).Draw(t, "members"), len(m.scores)
	m.drop(members)
	m.key.expectPlain(Op{Code: ZRem, Args: argsOf(members...)}, "%d", size-len(m.scores))
}

func (m *zsetModel) lookup(t *rapid.T) {
	member := zsetMember.Draw(t, "member")
	score, rank, fromEnd := "nil", "nil", "nil"
	if i := slices.Index(m.sorted(), member); i >= 0 {
		score, rank = fmt.Sprint(m.scores[member]), fmt.Sprint(i)
		fromEnd = fmt.Sprintf("[%d %s]", len(m.scores)-1-i, score)
	}
	m.key.expectPlain(Op{Code: ZScore, Args: argsOf(member)}, "%s", score)
	m.key.expectPlain(Op{Code: ZMScore, Args: argsOf("none", member)}, "[nil %s]", score)
	m.key.expectPlain(Op{Code: ZRank, Args: argsOf(member)}, "%s", rank)
	m.key.expectPlain(Op{Code: ZRank, Flags: ZReverse | ZWithScores, Args: argsOf(member)}, "%s", fromEnd)
}

// drawRange returns an op without a code, and the members of its range.
func (m *zsetModel) drawRange(t *rapid.T, flags uint32) (Op, []string) {
	members := reversedIf(flags&ZReverse != 0, m.sorted())
	switch {
	case rapid.Bool().Draw(t, "by rank"):
		first, last := anyIndex.Draw(t, "first"), anyIndex.Draw(t, "last")
		return Op{Flags: flags, Ints: []int64{first, last}}, between(members, first, last)
	case m.sameScore:
		low, high := lexBound.Draw(t, "min"), lexBound.Draw(t, "max")
		return Op{Flags: flags | ZByLex, Ints: []int64{0, 0}, Args: argsOf(low, high)}, slices.DeleteFunc(members, func(s string) bool {
			above := low == "-" || (low[0] == '[' && s >= low[1:]) || (low[0] == '(' && s > low[1:])
			below := high == "+" || (high[0] == '[' && s <= high[1:]) || (high[0] == '(' && s < high[1:])
			return !above || !below
		})
	}
	low, high := anyScore.Draw(t, "min"), anyScore.Draw(t, "max")
	open := rapid.SampledFrom([]uint32{0, ZMinOpen, ZMaxOpen, ZMinOpen | ZMaxOpen}).Draw(t, "open")
	op := Op{Flags: flags | ZByScore | open, Ints: []int64{FromFloat(low), FromFloat(high)}}
	return op, slices.DeleteFunc(members, func(member string) bool {
		s := m.scores[member]
		return s < low || s > high || (s == low && op.Has(ZMinOpen)) || (s == high && op.Has(ZMaxOpen))
	})
}

func (m *zsetModel) readRange(t *rapid.T) {
	op, members := m.drawRange(t, rapid.SampledFrom([]uint32{0, ZReverse}).Draw(t, "reverse"))
	op.Code = ZCount
	m.key.expectPlain(op, "%d", len(members))
	op.Code = ZRange
	m.key.expectPlain(op, "%q", members)

	offset, count := rapid.Int64Range(-1, 10).Draw(t, "offset"), rapid.Int64Range(-2, 10).Draw(t, "count")
	op.Ints = append(op.Ints, offset, count)
	switch {
	case offset < 0 || count == 0:
		members = nil
	case count < 0:
		members = between(members, offset, -1)
	default:
		members = between(members, offset, offset+count-1)
	}
	m.key.expectPlain(op, "%q", members)
}

func (m *zsetModel) removeRange(t *rapid.T) {
	op, members := m.drawRange(t, 0)
	op.Code = ZRemRangeByRank
	m.key.expectPlain(op, "%d", len(members))
	m.drop(members)
}

func (m *zsetModel) pop(t *rapid.T) {
	op := Op{Code: rapid.SampledFrom([]Code{ZPopMin, ZPopMax}).Draw(t, "code"), Ints: rapid.SliceOfN(rapid.Int64Range(0, 30), 0, 1).Draw(t, "count")}
	count := int(op.Int(0)) + 1 - len(op.Ints)
	members := reversedIf(op.Code == ZPopMax, m.sorted())[:min(count, len(m.scores))]
	m.key.expectPlain(op, "%s", m.withScores(members))
	m.drop(members)
}

// scan starts at the cursor 1, so that even a small set is read by name.
func (m *zsetModel) scan(t *rapid.T) {
	if got := m.key.run(Op{Code: ZScan, Ints: []int64{1, 1000}}).Items[1].Len / 2; got != len(m.scores) {
		t.Fatalf("a scan returns %d of %d members", got, len(m.scores))
	}
}

func (m *zsetModel) random(t *rapid.T) {
	count := rapid.IntRange(-30, 30).Draw(t, "count")
	items := m.key.run(Op{Code: ZRandMember, Flags: ZWithScores, Ints: []int64{int64(count)}, Seed: rapid.Uint64().Draw(t, "seed")}).Items
	want := min(count, len(m.scores))
	if count < 0 {
		want = -count * min(1, len(m.scores))
	}
	if len(items) != 2*want {
		t.Fatalf("%d values for a count of %d among %d members", len(items), count, len(m.scores))
	}
	seen := map[string]bool{}
	for pair := range slices.Chunk(items, 2) {
		member := string(pair[0].Bytes)
		if score, found := m.scores[member]; !found || score != pair[1].Float || (seen[member] && count > 0) {
			t.Fatalf("%q with %v is no member, or is repeated", member, pair[1].Float)
		}
		seen[member] = true
	}
}

// numberedMembers returns a set whose members rise with their scores.
func numberedMembers(t *testing.T, n int) *modelKey {
	k, add := newModelKey(t), Op{Code: ZAdd}
	for i := range n {
		add.Ints = append(add.Ints, FromFloat(float64(i)))
		add.Args = append(add.Args, fmt.Appendf(nil, "%04d", i))
	}
	k.run(add)
	return k
}

func scoresFrom(low, high float64) []int64 { return []int64{FromFloat(low), FromFloat(high)} }

func TestTheWorkOnALargeSortedSetFollowsTheResult(t *testing.T) {
	k := numberedMembers(t, 2000)
	k.allowReads(200)
	k.stored.Level = past.Large - 1
	k.expectPlain(Op{Code: ZCount, Flags: ZByScore, Ints: scoresFrom(100, 1899)}, "1800")
	k.expectPlain(Op{Code: ZCount, Flags: ZByLex, Args: argsOf("[0100", "(1900")}, "1800")
	k.expectPlain(Op{Code: ZRank, Args: argsOf("1234")}, "1234")
	k.expectPlain(Op{Code: ZRange, Flags: ZByScore, Ints: append(scoresFrom(100, 1899), 1000, 2)}, `["1100" "1101"]`)
	k.expectTooMuchWork(Op{Code: ZRemRangeByScore, Flags: ZByScore, Ints: scoresFrom(0, 999)}, "in parts")
	k.expectPlain(Op{Code: ZRemRangeByScore, Flags: ZByScore, Ints: scoresFrom(1000, 1004)}, "5")
	k.expectPlain(Op{Code: ZRemRangeByRank, Ints: []int64{10, -11}}, "1975")
	k.expectPlain(Op{Code: ZMScore, Args: argsOf("0009", "0010", "1990")}, "[9 nil 1990]")
}

func TestAScanReturnsEachMemberOnce(t *testing.T) {
	k := numberedMembers(t, 300)
	k.unchecked = true
	var seen []string
	steps := 0
	for cursor := int64(0); cursor != 0 || steps == 0; steps++ {
		reply := k.run(Op{Code: ZScan, Ints: []int64{cursor, 50}})
		cursor = reply.Items[0].Int
		for pair := range slices.Chunk(reply.Items[1].Items, 2) {
			if fmt.Sprintf("%04s", pair[1].Bytes) != string(pair[0].Bytes) {
				t.Errorf("%s has the score %s", pair[0].Bytes, pair[1].Bytes)
			}
			seen = append(seen, string(pair[0].Bytes))
		}
	}
	slices.Sort(seen)
	k.expectPlain(Op{Code: ZRange, Ints: []int64{0, -1}}, "%q", seen)
	if steps != 6 {
		t.Errorf("the scan took %d steps", steps)
	}
}

func TestTheTwoZerosAreOneScore(t *testing.T) {
	k, negativeZero := newModelKey(t), math.Copysign(0, -1)
	k.run(Op{Code: ZAdd, Ints: scoresFrom(0, negativeZero), Args: argsOf("a", "b")})
	k.expectPlain(Op{Code: ZRange, Flags: ZByScore | ZWithScores, Ints: scoresFrom(0, negativeZero)}, `["a" 0 "b" 0]`)
}

func TestAStoreReplacesAnyType(t *testing.T) {
	k := newModelKey(t)
	k.run(Op{Code: RPush, Args: argsOf(strings.Split(strings.Repeat("x", 100), "")...)})
	k.expectPlain(Op{Code: ZUnionStore, Ints: scoresFrom(2, 1), Args: argsOf("a", "b")}, "2")
	if k.last.Effect != Created {
		t.Errorf("the effect is %d", k.last.Effect)
	}
	k.expectPlain(Op{Code: ZRange, Ints: []int64{0, -1}}, `["b" "a"]`)
}

func TestALoadRefusesMalformedElements(t *testing.T) {
	for name, p := range map[string]Piece{
		"list element of two words": {Type: List, Elements: []Element{argsOf("a", "b")}},
		"member without a score":    {Type: SortedSet, Elements: []Element{argsOf("a")}},
		"score that is no number":   {Type: SortedSet, Elements: []Element{argsOf("a", "nan")}},
		"repeated member":           {Type: SortedSet, Elements: []Element{argsOf("a", "1"), argsOf("a", "2")}},
		"member above the limit":    {Type: SortedSet, Elements: []Element{argsOf(strings.Repeat("a", MaxName+1), "1")}},
	} {
		k := newModelKey(t)
		p.Last = true
		if reply := k.run(LoadOp(AppendPiece(nil, &p))); reply.Kind != KindError || k.stored.Exists {
			t.Errorf("a %s is loaded: %s", name, plain(reply))
		}
	}
}

func TestAScanOfFewLongMembersTakesSeveralSteps(t *testing.T) {
	k := newModelKey(t)
	k.limits, k.unchecked = &treeLimits, true
	for i := range oneStepElements {
		k.run(Op{Code: ZAdd, Ints: []int64{0}, Args: [][]byte{fmt.Appendf(nil, "%0*d", MaxShortName, i)}})
	}
	members := 0
	for cursor, done := int64(0), false; !done; done = cursor == 0 {
		reply := k.run(Op{Code: ZScan, Ints: []int64{cursor, 10}})
		if reply.Kind != KindArray {
			t.Fatalf("the step at %d replies %s", cursor, reply.Bytes)
		}
		cursor = reply.Items[0].Int
		members += reply.Items[1].Len / 2
	}
	if members != oneStepElements {
		t.Fatalf("the scan returns %d members", members)
	}
}
