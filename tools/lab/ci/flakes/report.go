package main

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
)

// report prints each test that has failed with its rate, and how far the repetitions came. It returns an error unless
// some tests ran and none failed.
func report(out io.Writer, p *plan, logs map[*test][]string) error {
	failed := slices.SortedFunc(maps.Keys(logs), func(a, b *test) int {
		return cmp.Or(cmp.Compare(b.failures*a.runs, a.failures*b.runs), cmp.Compare(a.binary.name, b.binary.name), cmp.Compare(a.name, b.name))
	})
	fmt.Fprintln(out)
	for _, t := range failed {
		fmt.Fprintf(out, "FAILED in %d of %d runs: %s %s\n    %s\n", t.failures, t.runs, t.binary.name, t.name, logs[t][0])
	}
	fmt.Fprintln(out, "==", describeRuns(p))
	switch {
	case len(failed) > 0:
		return errors.New("some tests failed: docs/internals/testing.md#flaky-tests lists the usual causes")
	case !slices.ContainsFunc(p.tests, func(t *test) bool { return t.runs > 0 && !t.skipped }):
		return errors.New("no test has run: check the packages and -run")
	case slices.ContainsFunc(p.tests, func(t *test) bool { return t.runs == 0 && !t.skipped }):
		return errors.New("some tests have not run even once: allow more time")
	}
	return nil
}

func describeRuns(p *plan) string {
	var quick, slow []int
	var skipped, notRun int
	for _, t := range p.tests {
		switch {
		case t.skipped:
			skipped++
		case t.runs == 0:
			notRun++
		case t.fastest < quickTest:
			quick = append(quick, t.runs)
		default:
			slow = append(slow, t.runs)
		}
	}
	return fmt.Sprintf("Tests under %v: %s. Longer ones: %s. Skipped: %d. Not run: %d.",
		quickTest, describeCounts(quick, p.repeats), describeCounts(slow, p.repeats), skipped, notRun)
}

func describeCounts(runs []int, repeats int) string {
	if len(runs) == 0 {
		return "none"
	}
	slices.Sort(runs)
	incomplete, _ := slices.BinarySearch(runs, repeats)
	text := fmt.Sprintf("%d ran %d times", len(runs)-incomplete, repeats)
	if incomplete > 0 {
		text += fmt.Sprintf(", and %d ran %d to %d times (median %d)", incomplete, runs[0], runs[incomplete-1], runs[incomplete/2])
	}
	return text
}
