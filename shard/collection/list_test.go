package collection

import (
	"fmt"
	"math"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"
)

// plain writes a reply as a model does: integers and doubles by value, text quoted, aggregates in brackets.
func plain(v Value) string {
	switch v.Kind {
	case KindNull, KindNullArray:
		return "nil"
	case KindInt:
		return fmt.Sprint(v.Int)
	case KindDouble:
		return fmt.Sprint(v.Float)
	case KindBulk:
		return fmt.Sprintf("%q", v.Bytes)
	case KindStatus, KindError:
		return string(v.Bytes)
	}
	items := make([]string, len(v.Items))
	for i, item := range v.Items {
		items[i] = plain(item)
	}
	return fmt.Sprint(items)
}

func (k *modelKey) expectPlain(op Op, format string, args ...any) {
	k.t.Helper()
	if got, want := plain(k.run(op)), fmt.Sprintf(format, args...); got != want {
		k.t.Fatalf("%s %b %v %.40q replies %.300s, want %.300s", op.Code, op.Flags, op.Ints, op.Args, got, want)
	}
}

func argsOf(texts ...string) [][]byte {
	args := make([][]byte, len(texts))
	for i, text := range texts {
		args[i] = []byte(text)
	}
	return args
}

func reversedIf[T any](reverse bool, s []T) []T {
	s = slices.Clone(s)
	if reverse {
		slices.Reverse(s)
	}
	return s
}

var anyIndex = rapid.OneOf(rapid.Int64Range(-70, 70), rapid.SampledFrom([]int64{0, -1, math.MinInt64, math.MaxInt64}))

// between returns the elements from one of Redis's indexes to another.
func between[T any](s []T, first, last int64) (kept []T) {
	for i, e := range s {
		index, fromEnd := int64(i), int64(i-len(s))
		if ((first >= 0 && index >= first) || (first < 0 && fromEnd >= first)) && ((last >= 0 && index <= last) || (last < 0 && fromEnd <= last)) {
			kept = append(kept, e)
		}
	}
	return kept
}

// The long values are nodes of their own, and differ only at their ends.
var listValue = rapid.SampledFrom([]string{"", "a", "b", "c", "ab", strings.Repeat("x", 40) + "1", strings.Repeat("x", 40) + "2"})

type listModel struct {
	key    *modelKey
	values []string
}

func TestAListBehavesLikeASlice(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		m := &listModel{key: newModelKey(t)}
		t.Repeat(map[string]func(*rapid.T){
			"push": m.push, "push more": m.push, "pop": m.pop, "trim": m.trim, "index": m.index,
			"insert": m.insert, "remove": m.remove, "positions": m.positions,
			"reload": func(*rapid.T) { m.key.reload() },
			"": func(t *rapid.T) {
				first, last := anyIndex.Draw(t, "first"), anyIndex.Draw(t, "last")
				m.key.expectPlain(Op{Code: LRange, Ints: []int64{first, last}}, "%q", between(m.values, first, last))
				m.key.expectPlain(Op{Code: LRange, Ints: []int64{0, -1}}, "%q", m.values)
				m.key.expectPlain(Op{Code: LLen}, "%d", len(m.values))
				if m.key.stored.Exists != (len(m.values) > 0) {
					t.Fatalf("the key exists: %v, with %d elements", m.key.stored.Exists, len(m.values))
				}
			},
		})
	})
}

func (m *listModel) push(t *rapid.T) {
	values := rapid.SliceOfN(listValue, 1, 40).Draw(t, "values")
	op := Op{
		Code: rapid.SampledFrom([]Code{LPush, RPush}).Draw(t, "code"), Args: argsOf(values...),
		Flags: rapid.SampledFrom([]uint32{0, 0, ListIfExists}).Draw(t, "flags"),
	}
	switch {
	case op.Has(ListIfExists) && len(m.values) == 0:
	case op.Code == LPush:
		m.values = append(reversedIf(true, values), m.values...)
	default:
		m.values = append(m.values, values...)
	}
	m.key.expectPlain(op, "%d", len(m.values))
}

func (m *listModel) pop(t *rapid.T) {
	op := Op{Code: rapid.SampledFrom([]Code{LPop, RPop}).Draw(t, "code"), Ints: rapid.SliceOfN(rapid.Int64Range(0, 30), 0, 1).Draw(t, "count")}
	values := reversedIf(op.Code == RPop, m.values)
	count := min(int(op.Int(0)), len(values))
	switch {
	case len(values) == 0:
		m.key.expectPlain(op, "nil")
	case len(op.Ints) == 0:
		count = 1
		m.key.expectPlain(op, "%q", values[0])
	default:
		m.key.expectPlain(op, "%q", values[:count])
	}
	m.values = reversedIf(op.Code == RPop, values[count:])
}

func (m *listModel) trim(t *rapid.T) {
	first, last := anyIndex.Draw(t, "first"), anyIndex.Draw(t, "last")
	m.values = between(m.values, first, last)
	m.key.expectPlain(Op{Code: LTrim, Ints: []int64{first, last}}, "OK")
}

func (m *listModel) index(t *rapid.T) {
	index, value := anyIndex.Draw(t, "index"), listValue.Draw(t, "value")
	get, set := Op{Code: LIndex, Ints: []int64{index}}, Op{Code: LSet, Ints: []int64{index}, Args: argsOf(value)}
	switch size := int64(len(m.values)); {
	case size == 0:
		m.key.expectPlain(get, "nil")
		m.key.expectPlain(set, "ERR no such key")
	case index < -size || index >= size:
		m.key.expectPlain(get, "nil")
		m.key.expectPlain(set, "ERR index out of range")
	default:
		m.key.expectPlain(get, "%q", m.values[(index+size)%size])
		m.key.expectPlain(set, "OK")
		m.values[(index+size)%size] = value
	}
}

func (m *listModel) insert(t *rapid.T) {
	pivot, value := listValue.Draw(t, "pivot"), listValue.Draw(t, "value")
	op := Op{Code: LInsert, Flags: rapid.SampledFrom([]uint32{0, ListAfter}).Draw(t, "flags"), Args: argsOf(pivot, value)}
	at := slices.Index(m.values, pivot)
	switch {
	case len(m.values) == 0:
		m.key.expectPlain(op, "0")
		return
	case at < 0:
		m.key.expectPlain(op, "-1")
		return
	case op.Has(ListAfter):
		at++
	}
	m.values = slices.Insert(m.values, at, value)
	m.key.expectPlain(op, "%d", len(m.values))
}

func (m *listModel) remove(t *rapid.T) {
	count, value := anyIndex.Draw(t, "count"), listValue.Draw(t, "value")
	removed := int64(0)
	kept := slices.DeleteFunc(reversedIf(count < 0, m.values), func(v string) bool {
		goes := v == value && (count == 0 || removed < count || -removed > count)
		if goes {
			removed++
		}
		return goes
	})
	m.values = reversedIf(count < 0, kept)
	m.key.expectPlain(Op{Code: LRem, Ints: []int64{count}, Args: argsOf(value)}, "%d", removed)
}

func (m *listModel) positions(t *rapid.T) {
	value, fromEnd := listValue.Draw(t, "value"), rapid.Bool().Draw(t, "from end")
	rank, depth, count := rapid.IntRange(1, 4).Draw(t, "rank"), rapid.IntRange(0, 40).Draw(t, "maxlen"), rapid.IntRange(0, 4).Draw(t, "count")
	var found []int
	for i, v := range m.values {
		if v == value && (depth == 0 || (!fromEnd && i < depth) || (fromEnd && len(m.values)-i <= depth)) {
			found = append(found, i)
		}
	}
	found = reversedIf(fromEnd, found)[min(rank-1, len(found)):]
	if fromEnd {
		rank = -rank
	}
	op := Op{Code: LPos, Ints: []int64{int64(rank), int64(depth)}, Args: argsOf(value)}
	if len(found) == 0 {
		m.key.expectPlain(op, "nil")
	} else {
		m.key.expectPlain(op, "%d", found[0])
	}
	op.Ints = append(op.Ints, int64(count))
	m.key.expectPlain(op, "%d", between(found, 0, int64(count-1)))
}

// allowReads lowers the limit on reads, so that a few thousand elements stand for many millions.
func (k *modelKey) allowReads(reads int) {
	limits := *k.limits
	limits.Reads = reads
	k.limits = &limits
}

func (k *modelKey) expectTooMuchWork(op Op, remedy string) {
	k.t.Helper()
	if reply := plain(k.run(op)); k.last.Refused != TooLarge || k.last.Effect != Unchanged || !strings.Contains(reply, remedy) {
		k.t.Fatalf("%s replies %.200s, want a refusal that names %q", op.Code, reply, remedy)
	}
}

func TestOnlyASearchThroughALongListExceedsTheLimit(t *testing.T) {
	k := newModelKey(t)
	push := Op{Code: RPush}
	for i := range 3000 {
		push.Args = append(push.Args, fmt.Appendf(nil, "%040d", i))
	}
	k.run(push)
	k.allowReads(100)
	early, middle, late := push.Args[5:6], push.Args[1500:1501], push.Args[2995:2996]

	k.expectTooMuchWork(Op{Code: LPos, Ints: []int64{1, 0}, Args: middle}, "MAXLEN")
	k.expectTooMuchWork(Op{Code: LRem, Ints: []int64{0}, Args: early}, "give a count")
	k.expectTooMuchWork(Op{Code: LInsert, Args: [][]byte{middle[0], nil}}, "sorted set")
	k.expectTooMuchWork(Op{Code: LRange, Ints: []int64{0, -1}}, "smaller range")

	k.expectPlain(Op{Code: LIndex, Ints: []int64{1500}}, "%q", middle[0])
	k.expectPlain(Op{Code: LRange, Ints: []int64{1500, 1509}}, "%q", push.Args[1500:1510])
	k.expectPlain(Op{Code: LPos, Ints: []int64{1, 10}, Args: middle}, "nil")
	k.expectPlain(Op{Code: LPos, Ints: []int64{-1, 0}, Args: late}, "2995")
	k.expectPlain(Op{Code: LRem, Ints: []int64{-1}, Args: late}, "1")
	k.expectPlain(Op{Code: LInsert, Args: [][]byte{early[0], nil}}, "3000")
	k.expectPlain(Op{Code: LTrim, Ints: []int64{1000, 1999}}, "OK")
	k.expectPlain(Op{Code: LLen}, "1000")
}

func TestASearchSkipsLargeValuesThatCannotMatch(t *testing.T) {
	k := newModelKey(t)
	large := strings.Repeat("x", 10_000)
	k.run(Op{Code: RPush, Args: argsOf("a"+large, large, large+"b", "c"+large)})
	k.expectPlain(Op{Code: LPos, Ints: []int64{1, 0}, Args: argsOf("c" + large)}, "3")
	if k.last.Work > 2*len(large) {
		t.Errorf("the search has read %d bytes", k.last.Work)
	}
}
