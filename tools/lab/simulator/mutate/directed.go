package main

import (
	"bytes"
	"fmt"
	"os/exec"
	"regexp"
	"time"
)

// directed names a test that must catch a planted bug. Such a test suits bugs in startup or in a single type, which a
// test reaches more easily than the simulator does.
type directed struct{ pkg, name string }

var directedLine = regexp.MustCompile(`(?m)^Found by (Test\w+) in (\S+)\.$`)

// directedBy returns the test named in a patch's description, or nil.
func directedBy(patch []byte) *directed {
	match := directedLine.FindSubmatch(patch)
	if match == nil {
		return nil
	}
	return &directed{name: string(match[1]), pkg: string(match[2])}
}

// runTest expects the test to pass without the patch, and to build and fail with it.
func (m *mutant) runTest(overlay string) error {
	began := time.Now()
	args := []string{"test", withoutInlining, "-vet=off", "-count=1", "-timeout=2m", "-run", "^" + m.test.name + "$"}
	if out, err := exec.Command("go", append(args, "-v", m.test.pkg)...).CombinedOutput(); err != nil || !ran(m.test.name).Match(out) {
		return fmt.Errorf("%s does not pass without the bug: %s", m.test.name, out)
	}
	out, err := exec.Command("go", append(args, "-overlay", overlay, m.test.pkg)...).CombinedOutput()
	switch {
	case err == nil:
		return fmt.Errorf("%s passes with the bug", m.test.name)
	case !failed.Match(out):
		return fmt.Errorf("it does not build: %s", out)
	}
	fmt.Fprintf(m.out, "%-32s    a test  %4.1f s  %s\n", m.name(), time.Since(began).Seconds(), m.test.name)
	return nil
}

// byRouterSeeds matches the line in a patch which says that the router's seeded tests must find the bug too, in
// addition to the test that the patch names.
var byRouterSeeds = regexp.MustCompile(`(?m)^Found by the router's seeds too\.$`)

// runRouterSeeds expects the router's seeded tests to find the bug. It runs more seeds than the tests' default, and
// stops at the first violation.
func (m *mutant) runRouterSeeds(overlay string) error {
	out, _ := exec.Command("go", "test", withoutInlining, "-vet=off", "-count=1", "-overlay", overlay, "./router/simtest", "-seeds=140").CombinedOutput()
	if !bytes.Contains(out, []byte("safety violation")) {
		return fmt.Errorf("the router's seeds find no violation: %.2000s", out)
	}
	return nil
}

var failed = regexp.MustCompile(`(?m)^(--- FAIL|panic:)`)

func ran(test string) *regexp.Regexp { return regexp.MustCompile(`(?m)^--- PASS: ` + test + ` `) }
