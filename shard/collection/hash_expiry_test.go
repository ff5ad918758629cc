package collection

import (
	"fmt"
	"slices"
	"testing"

	"pgregory.net/rapid"
)

func wantPerField(t rapid.TB, got Value, want []int64) {
	t.Helper()
	if !slices.EqualFunc(got.Items, want, func(v Value, n int64) bool { return v.Int == n }) {
		t.Fatalf("got %+v, want %v", got, want)
	}
}

// expiringFieldsModel is the model of a hash whose fields expire.
type expiringFieldsModel struct {
	orderedFields
	expiries map[string]int64
}

func (m *expiringFieldsModel) drop(name string) int64 {
	delete(m.expiries, name)
	return m.remove(name)
}

func (m *expiringFieldsModel) perField(names []string, ofExisting func(name string) int64) (want []int64) {
	for _, name := range names {
		n := int64(-2)
		if _, exists := m.values[name]; exists {
			n = ofExisting(name)
		}
		want = append(want, n)
	}
	return want
}

func (m *expiringFieldsModel) expire(name string, condition uint32, at, now int64) int64 {
	old, has := m.expiries[name]
	refused := map[uint32]bool{ExpireNX: has, ExpireXX: !has, ExpireGT: !has || at <= old, ExpireLT: has && at >= old}
	switch {
	case refused[condition]:
		return 0
	case at <= now:
		m.drop(name)
		return 2
	}
	m.expiries[name] = at
	return 1
}

func (m *expiringFieldsModel) check(t *rapid.T, k *modelKey) {
	wantMembers(t, k.run(Op{Code: HGetAll}), m.pairs(m.names))
	wantMembers(t, k.run(Op{Code: HScan, Ints: []int64{0, 1000}}).Items[1], m.pairs(m.names))
	wantMemberCount(t, k.run(Op{Code: HLen}), int64(len(m.names)))
	m.checkDraw(t, memberTexts(k.run(Op{Code: HRandField, Ints: []int64{-9}})), -9)
	if k.stored.Exists != (len(m.names) > 0) {
		t.Fatalf("the key exists: %v, with the fields %q", k.stored.Exists, m.names)
	}
	names := append([]string{"absent"}, m.names...)
	wantPerField(t, k.run(memberOp(HPTTL, names...)), m.perField(names, func(name string) int64 {
		return max(m.expiries[name]-int64(k.stored.Now), -1)
	}))
}

func TestExpiringFieldsMatchTheirModel(t *testing.T) {
	fields := rapid.SliceOfN(rapid.Custom(drawField), 1, 12)
	rapid.Check(t, func(t *rapid.T) {
		k, m := newModelKey(t), &expiringFieldsModel{orderedFields{values: map[string]string{}}, map[string]int64{}}
		t.Repeat(map[string]func(*rapid.T){
			"hset": func(t *rapid.T) {
				args, added := []string{}, int64(0)
				for _, name := range fields.Draw(t, "names") {
					args = append(args, name, "1")
					added += m.put(name, "1")
					delete(m.expiries, name)
				}
				wantMemberCount(t, k.run(memberOp(HSet, args...)), added)
			},
			"hdel": func(t *rapid.T) {
				name := drawField(t)
				wantMemberCount(t, k.run(memberOp(HDel, name)), m.drop(name))
			},
			"hincrby": func(t *rapid.T) {
				name := drawField(t)
				m.put(name, fmt.Sprint(k.run(Op{Code: HIncrBy, Args: [][]byte{[]byte(name)}, Ints: []int64{1}}).Int))
			},
			"hexpire": func(t *rapid.T) {
				names, ttl, now := fields.Draw(t, "names"), rapid.Int64Range(0, 8).Draw(t, "ttl"), int64(k.stored.Now)
				op := memberOp(HExpire, names...)
				op.Ints, op.Flags = []int64{ttl}, rapid.SampledFrom([]uint32{0, ExpireNX, ExpireXX, ExpireGT, ExpireLT}).Draw(t, "condition")
				wantPerField(t, k.run(op), m.perField(names, func(name string) int64 { return m.expire(name, op.Flags, now+ttl, now) }))
			},
			"hpersist": func(t *rapid.T) {
				name := drawField(t)
				wantPerField(t, k.run(memberOp(HPersist, name)), m.perField([]string{name}, func(string) int64 {
					return max(min(m.expiries[name]*2-1, 1), -1)
				}))
				delete(m.expiries, name)
			},
			"time passes": func(t *rapid.T) {
				k.stored.Now += rapid.Uint64Range(1, 4).Draw(t, "ms")
				wantMemberCount(t, k.run(Op{Code: HReap}), 0)
				for name, at := range m.expiries {
					if at <= int64(k.stored.Now) {
						m.drop(name)
					}
				}
			},
			"reload": func(*rapid.T) { k.reload() },
			"":       func(t *rapid.T) { m.check(t, k) },
		})
	})
}

func TestALargeHashIsReapedInBoundedStepsAndHasNoEdits(t *testing.T) {
	k := newModelKey(t)
	k.limits, k.unchecked = &treeLimits, true
	set, expire := memberOp(HSet, "lasting", "v"), Op{Code: HExpire, Ints: []int64{1}}
	for i := range 10_000 {
		name := fmt.Appendf(nil, "%0100d", i)
		set.Args, expire.Args = append(set.Args, name, name), append(expire.Args, name)
	}
	k.run(set)
	k.run(expire)
	if HasEdits(Hash, k.stored.Body) {
		t.Error("a hash whose fields expire has edits")
	}
	k.stored.Now++
	steps := 1
	for ; k.run(Op{Code: HReap}).Int != 0; steps++ {
		if k.last.Work > 2*reapWork {
			t.Fatalf("a step has the work %d", k.last.Work)
		}
	}
	k.check()
	if steps < 2 || FirstFieldExpiry(k.stored.Body) != 0 {
		t.Errorf("after %d steps a field expires at %d", steps, FirstFieldExpiry(k.stored.Body))
	}
	wantMembers(t, k.run(Op{Code: HKeys}), []string{"lasting"})
}
