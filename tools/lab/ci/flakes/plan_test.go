package main

import (
	"slices"
	"testing"
	"time"

	"github.com/miruvor/miruvor/tools/lab/ci/testevents"
)

// simulate runs a plan on tests that take fixed times and pass, until it has used this much CPU.
func simulate(p *plan, times map[string]time.Duration, cpu time.Duration) {
	for b, ok := p.next(); ok && cpu > 0; b, ok = p.next() {
		result := &batchResult{}
		result.Outcome = testevents.Pass
		for _, t := range slices.Repeat(b.tests, b.repeats) {
			result.Tests = append(result.Tests, &testevents.Result{Test: t.name, Outcome: testevents.Pass, Elapsed: times[t.name]})
			result.cpu += times[t.name]
		}
		p.record(b, result)
		cpu -= result.cpu
	}
}

func TestExpensiveTestsDoNotUseUpTheTimeOfCheapOnes(t *testing.T) {
	p := newPlan([]*binary{{tests: []string{"TestSlow", "TestQuick", "TestMiddle"}}}, 300)
	simulate(p, map[string]time.Duration{"TestSlow": 5 * time.Second, "TestQuick": time.Millisecond, "TestMiddle": 500 * time.Millisecond}, 100*time.Second)
	if got, want := describeRuns(p), "Tests under 1s: 1 ran 300 times, and 1 ran 101 to 101 times (median 101). "+
		"Longer ones: 0 ran 300 times, and 1 ran 10 to 10 times (median 10). Skipped: 0. Not run: 0."; got != want {
		t.Errorf("got  %s\nwant %s", got, want)
	}
}

func TestAProcessThatEndsEarlyBlamesTheRightTests(t *testing.T) {
	const pass, fail, unfinished = testevents.Pass, testevents.Fail, testevents.Unfinished
	for name, c := range map[string]struct {
		outcomes []string
		want     string
	}{
		"a panic beside a parallel test": {[]string{unfinished, fail}, "TestB"},
		"a timeout":                      {[]string{pass, unfinished}, "TestB"},
		"a leak":                         {[]string{pass, pass}, "TestMain"},
		"a failed start":                 {nil, "TestMain"},
	} {
		p := newPlan([]*binary{{tests: []string{"TestA", "TestB"}}}, 1)
		b, _ := p.next()
		result := &batchResult{}
		result.Outcome = fail
		for i, outcome := range c.outcomes {
			result.Tests = append(result.Tests, &testevents.Result{Test: b.tests[i].name, Outcome: outcome})
		}
		if failed := p.record(b, result); len(failed) != 1 || failed[0].name != c.want {
			t.Errorf("%s: blamed %v, want %s", name, failed, c.want)
		}
		if _, again := p.next(); again != (name == "a panic beside a parallel test") {
			t.Errorf("%s: runs again: %v", name, again)
		}
	}
}
