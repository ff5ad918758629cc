package main

import (
	"fmt"
	"slices"
	"testing"
)

func TestOnlyFailuresThatChanceCanExplainAreRunAgain(t *testing.T) {
	for _, c := range []struct {
		pkg, test, output string
		final             bool
	}{
		{"m/pd", "TestA", "timed out", false},
		{"m/tools/e2e", "TestA", "12 records, 0 differences", false},
		{"m/tools/e2e", "TestA", "10 differences", true},
		{"m/tools/e2e", "TestA/sub", "safety violation: 3 keys are missing", true},
		{"m/tools/miruchaos/cli", "TestA", "the history of k is not linearizable", true},
		{"m/pd", "TestA", "WARNING: DATA RACE", true},
		{"m/pd", "TestA", "[rapid] failed after 3 tests", true},
		{"m/tools/simulator/sim", "TestA", "seed 4", true},
		{"m/pd", "", "goleak: found unexpected goroutines", true},
	} {
		events := fmt.Appendf(nil, `{"Action":"output","Package":%[1]q,"Test":%[2]q,"Output":%[3]q}
			{"Action":"fail","Package":%[1]q,"Test":%[2]q}
			{"Action":"fail","Package":%[1]q}`, c.pkg, c.test, c.output)
		if err := finalFailures(events); (err != nil) != c.final {
			t.Errorf("%+v: %v", c, err)
		}
	}
}

func TestARerunKeepsTheFlagsAndRunsOneTest(t *testing.T) {
	args, name := forRerun([]string{"-race", "./pd/...", "./router/...", "-test.run=^TestA$", "m/pd"})
	if !slices.Equal(args, []string{"-race", "-count=1", "-test.run=^TestA$", "m/pd"}) || name != "m/pd TestA" {
		t.Errorf("got %q for %q", args, name)
	}
}
