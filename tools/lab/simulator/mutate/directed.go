package main

import (
	"bytes"
	"errors"
	"fmt"
	"os/exec"
	"regexp"
	"strings"
	"time"
)

// A directed test is an ordinary Go test that must catch one planted bug. Such tests cover code that the simulator does
// not easily reach, such as startup code or the details of one type.
type directed struct{ pkg, name string }

var directedLine = regexp.MustCompile(`(?m)^Found by (Test[\w/]+) in (\S+)\.$`)

// Each patch file plants one bug, and its description may name Go tests or subtests that must each catch it.
// directedBy returns them, or nil if none is named.
func directedBy(patch []byte) (tests []directed) {
	for _, match := range directedLine.FindAllSubmatch(patch, -1) {
		tests = append(tests, directed{name: string(match[1]), pkg: string(match[2])})
	}
	return tests
}

func (m *mutant) runTests(overlay string) (err error) {
	for _, test := range m.tests {
		err = errors.Join(err, m.runTest(test, overlay))
	}
	return err
}

// runTest checks that a Go test catches the planted bug. The test must pass without the bug. With the bug,
// it must still build, and then fail.
func (m *mutant) runTest(test directed, overlay string) error {
	began := time.Now()
	args := []string{"test", withoutInlining, "-vet=off", "-count=1", "-timeout=2m", "-run", "^" + strings.ReplaceAll(test.name, "/", "$/^") + "$"}
	if out, err := exec.Command("go", append(args, "-v", test.pkg)...).CombinedOutput(); err != nil || !ran(test.name).Match(out) {
		return fmt.Errorf("%s does not pass without the bug: %s", test.name, out)
	}
	out, err := exec.Command("go", append(args, "-overlay", overlay, test.pkg)...).CombinedOutput()
	switch {
	case err == nil:
		return fmt.Errorf("%s passes with the bug", test.name)
	case !failed.Match(out):
		return fmt.Errorf("it does not build: %s", out)
	}
	fmt.Fprintf(m.out, "%-32s    a test  %4.1f s  %s\n", m.name(), time.Since(began).Seconds(), test.name)
	return nil
}

// Each patch file plants one bug, and may name a Go test that must catch it. If the patch also has a line matching
// byRouterSeeds, the randomized tests in router/simtest must catch the bug too.
var byRouterSeeds = regexp.MustCompile(`(?m)^Found by the router's seeds too\.$`)

// runRouterSeeds checks that the randomized tests in router/simtest find the planted bug. It runs more seeds than
// their default, and stops at the first violation.
func (m *mutant) runRouterSeeds(overlay string) error {
	out, _ := exec.Command("go", "test", withoutInlining, "-vet=off", "-count=1", "-overlay", overlay, "./router/simtest", "-seeds=140").CombinedOutput()
	if !bytes.Contains(out, []byte("safety violation")) {
		return fmt.Errorf("the router's seeds find no violation: %.2000s", out)
	}
	return nil
}

var failed = regexp.MustCompile(`(?m)^(--- FAIL|panic:)`)

func ran(test string) *regexp.Regexp { return regexp.MustCompile(`(?m)^ *--- PASS: ` + test + ` `) }
