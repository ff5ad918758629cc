package pairs

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"testing"
)

func casesOf(t *testing.T, c Campaign) []Case {
	t.Helper()
	c.Seeds = 1
	cases, err := c.Cases()
	if err != nil {
		t.Fatal(err)
	}
	return cases
}

func TestEveryOrderedPairHasARunner(t *testing.T) {
	names := map[string]bool{}
	for _, c := range casesOf(t, Campaign{}) {
		names[c.Pair()] = true
	}
	if n := len(kinds()); len(names) != n*n {
		t.Errorf("%d kinds make %d pairs", n, len(names))
	}
	sample := casesOf(t, Campaign{Only: Sample()})
	for _, k := range kinds() {
		if k.strike == nil || (k.onFiles && k.simulatedOnly) {
			t.Errorf("%s has no runner", k.name)
		}
		if !slices.ContainsFunc(sample, func(c Case) bool { return c.first.name == k.name || c.second.name == k.name }) {
			t.Errorf("go test never runs %s", k.name)
		}
	}
}

func TestASelectionThatCannotRunIsRefused(t *testing.T) {
	for _, only := range []string{"kil,split", "(", "hung-disk,kill"} {
		if _, err := (Campaign{Only: only, Real: true, Seeds: 1}).Cases(); err == nil {
			t.Errorf("%s is accepted", only)
		}
	}
}

func TestACampaignGoesOnAfterAFailure(t *testing.T) {
	ran := 0
	err := Campaign{Only: "kill,.*", Seeds: 1, Out: io.Discard}.Run(t.Context(), func(Case) (Outcome, error) {
		ran++
		return Outcome{}, io.EOF
	})
	if ran != len(kinds()) || !errors.As(err, new(Violation)) {
		t.Errorf("%d cases ran: %v", ran, err)
	}
}

func TestAnOutcomeMayNotBeWorseThanExpected(t *testing.T) {
	for _, c := range []struct {
		pair    string
		outcome Outcome
		passes  bool
	}{
		{"kill,split", Outcome{}, true},
		{"kill,split", Outcome{Remedies: []string{removeStore}}, false},
		{"kill,lost-machine", Outcome{Remedies: []string{removeStore}}, true},
		{"kill,lost-machine", Outcome{Lost: 1}, false},
		{"durability,power-loss-all", Outcome{Lost: 1, Remedies: []string{checkWrites}}, true},
		{"durability,power-loss-all", Outcome{Lost: 1}, false},
	} {
		if err := casesOf(t, Campaign{Only: c.pair})[0].judge(c.outcome); (err == nil) != c.passes {
			t.Errorf("%s %v: %v", c.pair, &c.outcome, err)
		}
	}
}

func TestTheLedgerExcusesOnlyWhatAFaultDestroys(t *testing.T) {
	disks := map[string]string{"a": "pair/000001 pair/000002", "b": "pair/000001"}
	l := ledger{
		volumes:      []string{"a", "b"},
		acknowledged: func() []string { return []string{"pair/000001", "pair/000002"} },
		search: func(dir string, visit func([]byte)) error {
			visit([]byte(disks[dir]))
			return nil
		},
	}
	lose := func(dir string) func() error { return func() error { delete(disks, dir); return nil } }
	if err := errors.Join(l.destroy(lose("a")), l.check()); err != nil {
		t.Fatal(err)
	}
	l.losePower(lose("b"))
	if err := l.destroy(lose("b")); !errors.As(err, new(Violation)) {
		t.Errorf("a later fault hides the loss: %v", err)
	}
}

func TestTheManualListsTheKindsAndTheExpectations(t *testing.T) {
	text, err := os.ReadFile("../../../docs/internals/pairs.md")
	if err != nil {
		t.Fatal(err)
	}
	var names []string
	for _, k := range kinds() {
		names = append(names, k.name)
		if !strings.Contains(string(text), "`"+k.name+"`") {
			t.Errorf("the page lacks the kind %s", k.name)
		}
	}
	list := func(words []string, none string) string { return cmp.Or(strings.Join(words, ", "), none) }
	table := "| one of | with one of | may need | may lose writes | why |\n|---|---|---|---|---|\n"
	for _, e := range expectations() {
		if unknown := without(slices.Concat(e.one, e.other), names); len(unknown) > 0 {
			t.Errorf("an expectation names %q, which are no kinds", unknown)
		}
		loses := [...]string{noLoss: "no", reportedLoss: "yes, and health says so", silentLoss: "**yes, unreported**"}[e.loss]
		table += fmt.Sprintf("| %s | %s | %s | %s | %s |\n", list(e.one, "any"), list(e.other, "any"), list(e.remedies, "nothing"), loses, e.why)
	}
	if !strings.Contains(string(text), table+"\n") {
		t.Errorf("the page must have this table:\n%s", table)
	}
}
