package main

import (
	"bytes"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/miruvor/miruvor/tools/internal/rerun"
	"github.com/miruvor/miruvor/tools/lab/ci/testevents"
)

// "message" recognizes the start of a message in a test's output. That is either a panic, or a prefix such as
// "x_test.go:12: " from t.Log, t.Error or t.Fatal.
var message = regexp.MustCompile(`^\s*\S+\.go:\d+: |^panic: |^fatal error: `)

// result is the result of one test or subtest in a run of `go test`. If the field "test" is empty, it is the result
// of a whole package.
type result struct {
	pkg, test string
	// outcome is "pass", "fail" or "skip". It is empty if the test binary ended during the test.
	outcome        string
	requestedRerun bool
	// hasMessage is set if the test has printed a message that could be an error. Such a test is not rerun.
	//
	// A request for a rerun, from rerun.Fatalf, clears the flag. If the test had already failed before, rerun.Fatalf
	// prints a further message, which sets the flag again.
	hasMessage bool
}

type results []*result

func parseResults(events []byte) (all results) {
	byName := map[[2]string]*result{}
	for line := range bytes.Lines(events) {
		e, ok := testevents.Parse(line)
		if !ok || e.Package == "" {
			continue // Skip a line that is not a test event. gotestsum, which also reads this output, reports it.
		}
		name := [2]string{e.Package, e.Test}
		r := byName[name]
		if r == nil || e.Action == "run" { // with -count, each run has a result of its own
			r = &result{pkg: e.Package, test: e.Test}
			byName[name] = r
			all = append(all, r)
		}
		switch {
		case e.Action == "pass", e.Action == "fail", e.Action == "skip":
			r.outcome = e.Action
		case e.Action == "attr" && e.Key == rerun.Attribute:
			r.requestedRerun = true
			r.hasMessage = false
		case message.MatchString(e.Output):
			r.hasMessage = true
		}
	}
	return all
}

// finalFailures returns an error that lists the failed tests that do not qualify for a rerun. It returns nil if there
// are none.
func (all results) finalFailures(listed map[string][]string) error {
	var final []error
	for _, r := range all {
		if reason := all.whyFinal(r, listed[r.pkg]); reason != "" {
			final = append(final, fmt.Errorf("%s is not run again: %s", strings.TrimSpace(r.pkg+" "+r.test), reason))
		}
	}
	return errors.Join(final...)
}

// whyFinal explains why a failed test does not qualify for a rerun. It returns "" if r does qualify, or has not
// failed.
func (all results) whyFinal(r *result, listed []string) string {
	root, _, _ := strings.Cut(r.test, "/")
	switch {
	case r.outcome == "":
		return "it did not end"
	case r.outcome != "fail":
		return ""
	case r.test != "" && !slices.Contains(listed, root):
		return "tools/lab/ci/testgate/repeatable.go does not list it"
	case !r.requestedRerun && !slices.ContainsFunc(all, r.failedThrough):
		return "the cause is neither a timeout nor a failed start"
	case r.hasMessage:
		return "it reported more than a timeout or a failed start"
	}
	return ""
}

// failedThrough reports whether the failure of "part" explains the failure of r. That is so if "part" is a failed
// subtest of the test r, or a failed test in the package r.
func (r *result) failedThrough(part *result) bool {
	if part == r || part.pkg != r.pkg || part.outcome != "fail" {
		return false
	}
	return r.test == "" || strings.HasPrefix(part.test, r.test+"/")
}

func (all results) anySkipped() bool {
	return slices.ContainsFunc(all, func(r *result) bool { return r.outcome == "skip" })
}
