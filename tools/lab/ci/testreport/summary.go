package main

import (
	"cmp"
	"fmt"
	"io"
	"maps"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/miruvor/miruvor/tools/lab/ci/testevents"
)

// slowPackage is the time from which the summary names a package. Several share the cores, so this is about 10 s for
// one alone.
const slowPackage = 30 * time.Second

// message matches the first line of a message from t.Log or t.Skip.
var message = regexp.MustCompile(`^\s*\S+\.go:\d+: ?(.*)`)

// summary counts the results of the packages that have ended.
type summary struct {
	began                  time.Time
	passedPackages         map[string]bool
	cachedPackages, passes int
	slow, failed           []string
	// skips counts the skipped tests and subtests by their reason.
	skips map[string]int
	// awaited has the required tests that have not passed yet.
	awaited []string
}

func newSummary(required []string) *summary {
	return &summary{began: time.Now(), passedPackages: map[string]bool{}, skips: map[string]int{}, awaited: slices.Clone(required)}
}

func (s *summary) add(p *testevents.Package) {
	name := strings.Replace(p.Package, "github.com/miruvor/miruvor", ".", 1)
	switch p.Outcome {
	case testevents.Skip:
		return
	case testevents.Pass:
		s.passedPackages[name] = true
	default:
		s.failed = append(s.failed, strings.Join(append([]string{name}, failedRoots(p)...), " "))
	}
	if strings.Contains(closingLine(p), "(cached)") {
		s.cachedPackages++
	}
	if p.Elapsed > slowPackage {
		s.slow = append(s.slow, fmt.Sprintf("%s took %.0f s", name, p.Elapsed.Seconds()))
	}
	for _, test := range p.With(testevents.Pass) {
		s.passes++
		s.awaited = slices.DeleteFunc(s.awaited, func(name string) bool { return name == test.Test })
	}
	for _, test := range p.With(testevents.Skip) {
		if !slices.Contains(s.awaited, test.Test) { // A later step runs it, or the summary names it as failed.
			s.skips[skipReason(test)]++
		}
	}
}

func failedRoots(p *testevents.Package) []string {
	var roots []string
	for _, test := range p.With(testevents.Fail, testevents.Unfinished) {
		roots = append(roots, test.Root())
	}
	slices.Sort(roots)
	return slices.Compact(roots)
}

// skipReason returns the first line of the test's last message, which is that of t.Skip.
func skipReason(test *testevents.Result) string {
	for _, line := range slices.Backward(test.Output) {
		if match := message.FindStringSubmatch(line); match != nil && match[1] != "" {
			return match[1]
		}
	}
	return test.Test + " gives no reason"
}

func (s *summary) passed() bool {
	return len(s.passedPackages) > 0 && len(s.failed) == 0 && len(s.awaited) == 0
}

func (s *summary) print(out io.Writer) {
	fmt.Fprintf(out, "\n== %d tests and subtests passed in %.0f s. The results of %d packages came from Go's cache.\n",
		s.passes, time.Since(s.began).Seconds(), s.cachedPackages)
	reasons := slices.SortedFunc(maps.Keys(s.skips), func(a, b string) int { return cmp.Or(s.skips[b]-s.skips[a], cmp.Compare(a, b)) })
	for _, reason := range reasons {
		fmt.Fprintf(out, "skipped: %4d  %s\n", s.skips[reason], reason)
	}
	for _, line := range s.slow {
		fmt.Fprintln(out, "slow:", line)
	}
	for _, line := range s.failed {
		fmt.Fprintln(out, "FAILED:", line)
	}
	for _, test := range s.awaited {
		fmt.Fprintf(out, "FAILED: %s must run and pass\n", test)
	}
	fmt.Fprintf(out, "packages: %d passed, %d failed\n", len(s.passedPackages), len(s.failed))
}
