// Package testevents reads the output of `go test -json`, and collects it into one result for each run of a test. It
// imports only the standard library.
package testevents

import (
	"encoding/json"
	"regexp"
	"slices"
	"strings"
	"time"
)

// The outcomes of a test or a package.
const (
	Pass = "pass"
	Fail = "fail"
	Skip = "skip"
	// Unfinished is the outcome of a test that is running, or whose process ended before it did.
	Unfinished = ""
	// Waiting is the outcome of a parallel test that has not had its turn.
	Waiting = "pause"
)

// Event is one line of that output. `go doc cmd/test2json` describes the fields.
type Event struct {
	Action, Package, Test, Output, Key string
	Elapsed                            float64
}

// Parse reports false for a line that is no event.
func Parse(line []byte) (e Event, ok bool) {
	err := json.Unmarshal(line, &e)
	return e, err == nil && e.Action != ""
}

// Result is one run of a test or subtest. If Test is empty, it is a run of the whole package.
type Result struct {
	Package, Test string
	Outcome       string
	Elapsed       time.Duration
	// Output leaves out the lines that only tell which test is running.
	Output []string
	// ended is set once the output has the line with which the test passed or was skipped.
	ended bool
}

var endsWell = regexp.MustCompile(`^\s*--- (PASS|SKIP): `)

// Root returns the name of the top-level test.
func (r *Result) Root() string {
	root, _, _ := strings.Cut(r.Test, "/")
	return root
}

// Package holds the results of one test binary.
type Package struct {
	Result
	// Tests are in the order in which they began. With -count, each run has a result of its own.
	Tests  []*Result
	latest map[string]*Result
}

// Add records an event of the package, and reports whether the package has ended.
func (p *Package) Add(e Event) (ended bool) {
	p.Package = e.Package
	r := p.resultOf(e)
	switch e.Action {
	case Pass, Fail, Skip:
		r.Outcome = e.Action
		r.Elapsed = time.Duration(e.Elapsed * float64(time.Second))
	case Waiting:
		r.Outcome = Waiting
	case "cont":
		r.Outcome = Unfinished
	case "output":
		// Go names no test between the end of one and the next event, so a panic can arrive under the name of a test
		// that has passed.
		if r.ended {
			r = &p.Result
		}
		if !strings.HasPrefix(e.Output, "=== ") {
			r.Output = append(r.Output, e.Output)
		}
		r.ended = r.Test != "" && endsWell.MatchString(e.Output)
	}
	return p.Outcome != Unfinished
}

func (p *Package) resultOf(e Event) *Result {
	if e.Test == "" {
		return &p.Result
	}
	if p.latest == nil {
		p.latest = map[string]*Result{}
	}
	if p.latest[e.Test] == nil || e.Action == "run" {
		p.latest[e.Test] = &Result{Package: e.Package, Test: e.Test}
		p.Tests = append(p.Tests, p.latest[e.Test])
	}
	return p.latest[e.Test]
}

// With returns the tests that have one of these outcomes.
func (p *Package) With(outcomes ...string) []*Result {
	var tests []*Result
	for _, r := range p.Tests {
		if slices.Contains(outcomes, r.Outcome) {
			tests = append(tests, r)
		}
	}
	return tests
}
