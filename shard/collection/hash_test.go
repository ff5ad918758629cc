package collection

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"

	"pgregory.net/rapid"
)

// orderedFields is the model of a hash or a set: names in the order of insertion, and their values.
type orderedFields struct {
	names  []string
	values map[string]string
}

// put returns the number of new names.
func (m *orderedFields) put(name, value string) (added int64) {
	if _, exists := m.values[name]; !exists {
		m.names = append(m.names, name)
		added = 1
	}
	m.values[name] = value
	return added
}

func (m *orderedFields) remove(name string) (removed int64) {
	before := len(m.names)
	delete(m.values, name)
	m.names = slices.DeleteFunc(m.names, func(other string) bool { return other == name })
	return int64(before - len(m.names))
}

func (m *orderedFields) pairs(names []string) (flat []string) {
	for _, name := range names {
		flat = append(flat, name, m.values[name])
	}
	return flat
}

func memberOp(code Code, args ...string) Op {
	op := Op{Code: code}
	for _, arg := range args {
		op.Args = append(op.Args, []byte(arg))
	}
	return op
}

func memberTexts(v Value) (texts []string) {
	for _, item := range v.Items {
		texts = append(texts, string(item.Bytes))
	}
	return texts
}

func wantMembers(t rapid.TB, got Value, want []string) {
	t.Helper()
	if got.Kind == KindError || !slices.Equal(memberTexts(got), want) {
		t.Fatalf("got %s%.40q, want %.40q", got.Bytes, memberTexts(got), want)
	}
}

func wantMemberCount(t rapid.TB, got Value, want int64) {
	t.Helper()
	if got.Kind != KindInt || got.Int != want {
		t.Fatalf("got %d %s, want %d", got.Int, got.Bytes, want)
	}
}

// checkDraw checks the reply to a count of SPOP, SRANDMEMBER or HRANDFIELD.
func (m *orderedFields) checkDraw(t rapid.TB, drawn []string, count int) {
	t.Helper()
	want := min(count, len(m.names))
	if count < 0 {
		want = -count * min(1, len(m.names))
	}
	distinct := len(slices.Compact(slices.Sorted(slices.Values(drawn))))
	unknown := slices.ContainsFunc(drawn, func(name string) bool { return !slices.Contains(m.names, name) })
	if len(drawn) != want || (count >= 0 && distinct != want) || unknown {
		t.Fatalf("a count of %d draws %q from %q", count, drawn, m.names)
	}
}

func drawField(t *rapid.T) string {
	return strings.Repeat("f", rapid.IntRange(0, 2).Draw(t, "length")) + strings.Repeat("g", rapid.IntRange(0, 20).Draw(t, "name"))
}

func drawFieldValue(t *rapid.T) string {
	return strings.Repeat(rapid.SampledFrom([]string{"1", "x"}).Draw(t, "letter"), rapid.SampledFrom([]int{0, 1, 3, 15, 300, 5000}).Draw(t, "size"))
}

func TestHashMatchesItsModel(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		k, m := newModelKey(t), &orderedFields{values: map[string]string{}}
		t.Repeat(map[string]func(*rapid.T){
			"hset": func(t *rapid.T) {
				args, added := []string{}, int64(0)
				for range rapid.IntRange(1, 12).Draw(t, "fields") {
					name, value := drawField(t), drawFieldValue(t)
					args = append(args, name, value)
					added += m.put(name, value)
				}
				wantMemberCount(t, k.run(memberOp(HSet, args...)), added)
			},
			"hsetnx": func(t *rapid.T) {
				name, value, added := drawField(t), drawFieldValue(t), int64(0)
				if _, exists := m.values[name]; !exists {
					added = m.put(name, value)
				}
				wantMemberCount(t, k.run(memberOp(HSetNX, name, value)), added)
			},
			"hdel": func(t *rapid.T) {
				names, removed := rapid.SliceOfN(rapid.Custom(drawField), 1, 20).Draw(t, "names"), int64(0)
				for _, name := range names {
					removed += m.remove(name)
				}
				wantMemberCount(t, k.run(memberOp(HDel, names...)), removed)
			},
			"hincrby": func(t *rapid.T) {
				name := drawField(t)
				got := k.run(Op{Code: HIncrBy, Args: [][]byte{[]byte(name)}, Ints: []int64{7}})
				old, exists := m.values[name]
				n, err := strconv.ParseInt(old, 10, 64)
				if exists && err != nil {
					if string(got.Bytes) != "ERR hash value is not an integer" {
						t.Fatalf("%.20q plus 7 is %+v", old, got)
					}
					return
				}
				wantMemberCount(t, got, n+7)
				m.put(name, fmt.Sprint(n+7))
			},
			"hget": func(t *rapid.T) {
				name := drawField(t)
				want, exists := m.values[name]
				if got := k.run(memberOp(HGet, name)); string(got.Bytes) != want || exists == (got.Kind == KindNull) {
					t.Fatalf("got %.40q, want %.40q", got.Bytes, want)
				}
				wantMemberCount(t, k.run(memberOp(HStrLen, name)), int64(len(want)))
			},
			"hrandfield": func(t *rapid.T) {
				op := Op{Code: HRandField, Ints: []int64{rapid.Int64Range(-30, 30).Draw(t, "count")}, Seed: rapid.Uint64().Draw(t, "seed")}
				names := memberTexts(k.run(op))
				m.checkDraw(t, names, int(op.Ints[0]))
				op.Flags = HashWithValues
				wantMembers(t, k.run(op), m.pairs(names))
			},
			"reload": func(*rapid.T) { k.reload() },
			"": func(t *rapid.T) {
				wantMembers(t, k.run(Op{Code: HGetAll}), m.pairs(m.names))
				wantMemberCount(t, k.run(Op{Code: HLen}), int64(len(m.names)))
			},
		})
	})
}

func TestHashScanReturnsEachLastingFieldOnce(t *testing.T) {
	k := newModelKey(t)
	var args []string
	for i := range 300 {
		args = append(args, fmt.Sprint("lasting", i), "v", fmt.Sprint("passing", i), "v")
	}
	k.run(memberOp(HSet, args...))
	seen, steps := map[string]int{}, 0
	for cursor := int64(0); cursor != 0 || steps == 0; steps++ {
		step := k.run(Op{Code: HScan, Ints: []int64{cursor, 20}})
		cursor = step.Items[0].Int
		for pair := range slices.Chunk(memberTexts(step.Items[1]), 2) {
			seen[pair[0]]++
		}
		k.run(memberOp(HDel, fmt.Sprint("passing", steps)))
		k.run(memberOp(HSet, fmt.Sprint("new", steps), "v"))
	}
	for i := range 300 {
		if n := seen[fmt.Sprint("lasting", i)]; n != 1 {
			t.Errorf("field %d was returned %d times", i, n)
		}
	}
	if steps < 20 {
		t.Errorf("the scan took only %d steps", steps)
	}
}

func TestLoadRefusesMalformedFieldsAndMembers(t *testing.T) {
	a, long := []byte("a"), make([]byte, MaxName+1)
	for name, piece := range map[string]Piece{
		"field without a value": {Type: Hash, Elements: []Element{{a}}},
		"repeated field":        {Type: Hash, Elements: []Element{{a, a}, {a, a}}},
		"long field":            {Type: Hash, Elements: []Element{{long, a}}},
		"member with a value":   {Type: Set, Elements: []Element{{a, a}}},
		"repeated member":       {Type: Set, Elements: []Element{{a}, {a}}},
	} {
		piece.Last = true
		op := LoadOp(AppendPiece(nil, &piece))
		if result, err := Run(&op, Stored{}); err != nil || result.Refused == 0 {
			t.Errorf("%s: %q, %v", name, result.Reply, err)
		}
	}
}
