package operation

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"github.com/miruvor/miruvor/internal/ident"
)

func everybody(ident.StoreID) bool { return true }

func but(dead ...ident.StoreID) func(ident.StoreID) bool {
	return func(s ident.StoreID) bool { return !slices.Contains(dead, s) }
}

// parse reads a layout as Layout.String writes it.
func parse(text string) (l Layout) {
	for _, word := range strings.Fields(text) {
		var id uint64
		_, _ = fmt.Sscanf(strings.Trim(word, "()*"), "%d", &id)
		if word[0] == '(' {
			l.Learners = append(l.Learners, ident.StoreID(id))
		} else {
			l.Voters = append(l.Voters, ident.StoreID(id))
		}
		if strings.HasSuffix(word, "*") {
			l.Leader = ident.StoreID(id)
		}
	}
	return l
}

func TestPlans(t *testing.T) {
	for _, c := range []struct {
		from, to string
		live     func(ident.StoreID) bool
		want     string
	}{
		{"1* 2 3", "1 2 3", everybody, ""},
		{"1* 2 3", "1 2* 3", everybody, "transfer the leadership to store 2"},
		{"1* 2 3", "1 2 4", everybody, "add learner on store 4; replace store 3 by store 4"},
		{"1* 2 3", "2 3 4", everybody, "add learner on store 4; transfer the leadership to store 2; replace store 1 by store 4"},
		{"1* 2 3", "2 3* 4", everybody, "add learner on store 4; transfer the leadership to store 3; replace store 1 by store 4"},
		{"1* 2 3", "2 3 4*", everybody, "add learner on store 4; transfer the leadership to store 2; replace store 1 by store 4; transfer the leadership to store 4"},
		{"1* 2 3", "2 3 4", but(2), "add learner on store 4; transfer the leadership to store 3; replace store 1 by store 4"},
		{"1* 2 3", "1 3 4", but(2), "add learner on store 4; replace store 2 by store 4"},
		{"1*", "1 2 3", everybody, "add learner on store 2; add learner on store 3; promote store 2, 3"},
		{"1*", "2", everybody, "add learner on store 2; promote store 2; transfer the leadership to store 2; remove store 1"},
		{"1* 2 3 4", "1 2 3", but(4), "remove store 4"},
		{"1* 2 3 (4)", "1 2 4", everybody, "replace store 3 by store 4"},
		{"1* 2 3 (4)", "1 2 3", but(4), "remove store 4"},
		{"1* 2 3", "1 2 3 (4)", everybody, "add learner on store 4"},
		{"1* 2 3", "4 5 6", everybody, "add learner on store 4; add learner on store 5; add learner on store 6; " +
			"promote store 4, 5, 6; transfer the leadership to store 4; remove store 1, 2, 3"},

		{"1 2 3", "1 2 4", everybody, "error: the shard has no leader"},
		{"1* 2 3", "1 2 4", but(4), "error: store 4 is not live"},
		{"1* 2 3 (4)", "1 2 4", but(4), "error: the learner on store 4 is not live"},
		{"1* 2 3", "1 2 4", but(2, 3), "error: no majority of the voters [1 2 3] lives"},
		{"1* 2 3", "1 2", but(2), "error: no majority of [1 2] would live"},
		{"1* 2 3", "2", but(2), "error: no majority of [2] would live"},
		{"1* 2 3", "1 2* 3", but(2), "error: store 2 cannot lead: it is not live"},
		{"1* 2 3", "1 2 3 4*", but(4), "error: store 4 cannot lead: it is not live"},
		{"1* 2 3", "", everybody, "error: no voter would be left"},
		{"1* 2 3", "1 2 (3)", everybody, "error: store 3 cannot be a voter and a learner"},
	} {
		steps, err := Plan(parse(c.from), parse(c.to), c.live)
		var words []string
		for _, s := range steps {
			words = append(words, s.String())
		}
		got := strings.Join(words, "; ")
		if err != nil {
			got = "error: " + err.Error()
		}
		if got != c.want {
			t.Errorf("from %q to %q:\n got %s\nwant %s", c.from, c.to, got, c.want)
		}
	}
}

// After every step the configuration, and each half of a joint one, has a majority of live
// voters. New voters were live learners, the leader never removes itself, and the plan reaches
// its target.
func TestEveryPrefixOfAPlanKeepsAQuorum(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		from, to := drawLayout(t, "from"), drawLayout(t, "to")
		dead := rapid.SliceOfN(store(), 0, 3).Draw(t, "dead")
		live := but(dead...)
		if len(from.Voters) == 0 || !live(from.Leader) {
			return
		}
		steps, err := Plan(from, to, live)
		if err != nil {
			return
		}
		now := from
		for i, step := range steps {
			now = take(t, now, step, live)
			if !counted(now.Voters, live) {
				t.Fatalf("from %v to %v, dead %v: after %v, %v has no quorum", from, to, dead, steps[:i+1], now)
			}
		}
		if !slices.Equal(now.Voters, to.Voters) || !slices.Equal(now.Learners, to.Learners) || (to.Leader != 0 && now.Leader != to.Leader) {
			t.Fatalf("from %v to %v: %v leads to %v", from, to, steps, now)
		}
	})
}

func store() *rapid.Generator[ident.StoreID] {
	return rapid.Custom(func(t *rapid.T) ident.StoreID { return ident.StoreID(rapid.IntRange(1, 8).Draw(t, "store")) })
}

func drawLayout(t *rapid.T, name string) (l Layout) {
	members := rapid.SliceOfNDistinct(store(), 1, 6, rapid.ID[ident.StoreID]).Draw(t, name)
	voters := rapid.IntRange(1, len(members)).Draw(t, "voters")
	l.Voters, l.Learners = slices.Clone(members[:voters]), slices.Clone(members[voters:])
	if name == "from" || rapid.Bool().Draw(t, "named leader") {
		l.Leader = l.Voters[0]
	}
	slices.Sort(l.Voters)
	slices.Sort(l.Learners)
	return l
}

// take does what a step says, as Raft would.
func take(t *rapid.T, now Layout, step Step, live func(ident.StoreID) bool) Layout {
	switch s := step.(type) {
	case AddLearner:
		if now.Has(s.Store) || !live(s.Store) {
			t.Fatalf("%v on top of %v", s, now)
		}
		now.Learners = append(slices.Clone(now.Learners), s.Store)
	case Change:
		for _, id := range s.Promote {
			if !slices.Contains(now.Learners, id) || !live(id) {
				t.Fatalf("%v on top of %v", s, now)
			}
			now = now.With(id)
		}
		for _, id := range s.Remove {
			if id == now.Leader || !now.Has(id) {
				t.Fatalf("%v on top of %v", s, now)
			}
			now = now.Without(id)
		}
	case TransferLeader:
		if !slices.Contains(now.Voters, s.To) || !live(s.To) {
			t.Fatalf("%v on top of %v", s, now)
		}
		now.Leader = s.To
	}
	slices.Sort(now.Learners)
	return now
}

func counted(voters []ident.StoreID, live func(ident.StoreID) bool) bool {
	n := 0
	for _, v := range voters {
		if live(v) {
			n++
		}
	}
	return n > len(voters)-n
}
