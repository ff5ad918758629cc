package collection

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"testing"

	"pgregory.net/rapid"
)

// listed returns the members in the order of SMEMBERS.
func (m *orderedFields) listed() []string {
	value := map[string]int{}
	for _, name := range m.names {
		n, err := strconv.Atoi(name)
		if err != nil || strconv.Itoa(n) != name {
			return m.names
		}
		value[name] = n
	}
	return slices.SortedFunc(slices.Values(m.names), func(a, b string) int { return cmp.Compare(value[a], value[b]) })
}

func TestSetMatchesItsModel(t *testing.T) {
	member := rapid.Map(rapid.IntRange(-30, 33), func(n int) string {
		if n > 30 {
			return []string{"", "07", "word"}[n-31]
		}
		return strconv.Itoa(n)
	})
	members := rapid.SliceOfN(member, 1, 25)
	rapid.Check(t, func(t *rapid.T) {
		k, m := newModelKey(t), &orderedFields{values: map[string]string{}}
		draw := func(t *rapid.T, code Code, least int64) []string {
			count := rapid.Int64Range(least, 30).Draw(t, "count")
			drawn := memberTexts(k.run(Op{Code: code, Ints: []int64{count}, Seed: rapid.Uint64().Draw(t, "seed")}))
			m.checkDraw(t, drawn, int(count))
			return drawn
		}
		t.Repeat(map[string]func(*rapid.T){
			"sadd": func(t *rapid.T) {
				names, added := members.Draw(t, "members"), int64(0)
				for _, name := range names {
					added += m.put(name, "")
				}
				wantMemberCount(t, k.run(memberOp(SAdd, names...)), added)
			},
			"srem": func(t *rapid.T) {
				names, removed := members.Draw(t, "members"), int64(0)
				for _, name := range names {
					removed += m.remove(name)
				}
				wantMemberCount(t, k.run(memberOp(SRem, names...)), removed)
			},
			"smismember": func(t *rapid.T) {
				names := members.Draw(t, "members")
				got := k.run(memberOp(SMIsMember, names...))
				for i, name := range names {
					if (got.Items[i].Int == 1) != slices.Contains(m.names, name) {
						t.Fatalf("%q: %d", name, got.Items[i].Int)
					}
				}
			},
			"spop": func(t *rapid.T) {
				got := k.run(Op{Code: SPop, Seed: rapid.Uint64().Draw(t, "seed")})
				if (got.Kind == KindNull && len(m.names) > 0) || (got.Kind != KindNull && m.remove(string(got.Bytes)) != 1) {
					t.Fatalf("popped %+v from %q", got, m.names)
				}
			},
			"spop count": func(t *rapid.T) {
				for _, name := range draw(t, SPop, 0) {
					m.remove(name)
				}
			},
			"srandmember": func(t *rapid.T) { draw(t, SRandMember, -30) },
			"reload": func(*rapid.T) {
				k.reload()
				m.names = m.listed()
			},
			"": func(t *rapid.T) { wantMembers(t, k.run(Op{Code: SMembers}), m.listed()) },
		})
	})
}

func TestRandomMembersAreUniform(t *testing.T) {
	const size, draws = 10, 3000
	k := newModelKey(t)
	for i := range size {
		k.run(memberOp(SAdd, fmt.Sprint(i)))
	}
	for _, count := range []int64{3, -3} {
		seen := map[string]int{}
		for seed := range uint64(draws / 3) {
			for _, name := range memberTexts(k.run(Op{Code: SRandMember, Ints: []int64{count}, Seed: seed})) {
				seen[name]++
			}
		}
		for i := range size {
			if n := seen[fmt.Sprint(i)]; n < 240 || n > 360 {
				t.Errorf("count %d: member %d was drawn %d times in %d", count, i, n, draws)
			}
		}
	}
}

// A change would wake watchers and abort their transactions.
func TestSetOpsWithoutEffectChangeNothing(t *testing.T) {
	add := memberOp(SAdd, "a")
	created, err := Run(&add, Stored{})
	if err != nil {
		t.Fatal(err)
	}
	for _, op := range []Op{add, memberOp(SRem, "b"), {Code: SPop, Ints: []int64{0}}} {
		if result, err := Run(&op, Stored{Exists: true, Type: Set, Body: created.Body}); err != nil || result.Refused != 0 || result.Effect != Unchanged {
			t.Errorf("%v: %+v, %v", op.Code, result, err)
		}
	}
}
