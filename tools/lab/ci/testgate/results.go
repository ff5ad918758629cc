package main

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/miruvor/miruvor/tools/internal/rerun"
)

// message matches the first line of what t.Log, t.Error and t.Fatal print, and of a panic.
var message = regexp.MustCompile(`^\s*\S+\.go:\d+: |^panic: |^fatal error: `)

// result is what one run of go test says about a test or subtest. If the field test is empty, the result is that of a
// whole package.
type result struct {
	pkg, test string
	// outcome is "pass", "fail" or "skip". It is empty if the test binary ended during the test.
	outcome string
	// requestedRerun is set by rerun.Fatalf.
	requestedRerun bool
	// hasMessage is set if the test printed a message, which may be an error. Messages before rerun.Fatalf do not
	// count, because rerun.Fatalf prints a further message if the test had already failed.
	hasMessage bool
}

type results []*result

// parseResults reads the output of `go test -json`.
func parseResults(events []byte) (all results) {
	byName := map[[2]string]*result{}
	for line := range bytes.Lines(events) {
		var e struct{ Action, Package, Test, Output, Key string }
		if json.Unmarshal(line, &e) != nil || e.Package == "" {
			continue // gotestsum reports such lines itself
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

// finalFailures returns an error for each failure that a second run cannot excuse.
func (all results) finalFailures(listed map[string][]string) error {
	var final []error
	for _, r := range all {
		if reason := all.whyFinal(r, listed[r.pkg]); reason != "" {
			final = append(final, fmt.Errorf("%s is not run again: %s", strings.TrimSpace(r.pkg+" "+r.test), reason))
		}
	}
	return errors.Join(final...)
}

// whyFinal returns the reason why a failed test may not run again. It returns "" if r has not failed, or may run
// again.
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

// failedThrough reports whether its argument is a failed test of the package r, or a failed subtest of the test r.
func (r *result) failedThrough(part *result) bool {
	if part == r || part.pkg != r.pkg || part.outcome != "fail" {
		return false
	}
	return r.test == "" || strings.HasPrefix(part.test, r.test+"/")
}

func (all results) anySkipped() bool {
	return slices.ContainsFunc(all, func(r *result) bool { return r.outcome == "skip" })
}
