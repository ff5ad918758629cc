package main

import (
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/miruvor/miruvor/internal/testutil/slowtest"
)

func TestEachKindOfFlakyTestIsFound(t *testing.T) {
	slowtest.Skip(t)
	var out strings.Builder
	// A batch has at most 30 runs, so each test gets every value of GOMAXPROCS.
	err := run(t.Context(), []string{"-count=120", "-p=1", "-pause=20ms", "-dir", t.TempDir(), "./testdata/planted", "./testdata/leak", "./testdata/panics"}, &out)
	if err == nil {
		t.Error("the search has passed")
	}
	var found []string
	for _, match := range regexp.MustCompile(`FAILED in \d+ of \d+ runs: \S+/(\w+ \w+)\n +(\S+)`).FindAllStringSubmatch(out.String(), -1) {
		found = append(found, match[1])
		if log, err := os.ReadFile(match[2]); err != nil || !strings.HasPrefix(string(log), "GOMAXPROCS=") {
			t.Errorf("the log of %s: %v: %s", match[1], err, log)
		}
	}
	slices.Sort(found)
	want := []string{
		"leak TestMain", "panics TestPanics", "panics TestPanicsInASubtest",
		"planted TestFailsInAPause", "planted TestNeedsSeveralCores", "planted TestRunsOnlyOnce",
	}
	if !slices.Equal(found, want) {
		t.Errorf("found %q, want %q", found, want)
	}
	for _, want := range []string{"FAILED in 120 of 120 runs", "Skipped: 1. Not run: 0."} {
		if !strings.Contains(out.String(), want) {
			t.Errorf("the output lacks %q:\n%s", want, &out)
		}
	}
}

func TestASearchThatRunsNoTestFails(t *testing.T) {
	if err := report(t.Output(), newPlan(nil, 1), nil); err == nil {
		t.Error("it has passed")
	}
}
