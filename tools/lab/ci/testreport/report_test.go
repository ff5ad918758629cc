package main

import (
	"encoding/json"
	"regexp"
	"strings"
	"testing"

	"github.com/miruvor/miruvor/tools/lab/ci/testevents"
)

// events turns lines of the form "ACTION|PACKAGE|TEST|OUTPUT" into the output of go test. Other lines stay as they are.
func events(script string) string {
	var all strings.Builder
	for line := range strings.Lines(script) {
		if f := strings.Split(line, "|"); len(f) == 4 {
			_ = json.NewEncoder(&all).Encode(testevents.Event{Action: f[0], Package: f[1], Test: f[2], Output: f[3]})
		} else {
			all.WriteString(line)
		}
	}
	return all.String()
}

const passing = `[1/3] Testing.
run|p|TestA|
output|p|TestA|    a_test.go:1: a log of a test that passes
pass|p|TestA|
output|p||ok  p (cached)
pass|p||
skip|untested||
`

func TestTheReport(t *testing.T) {
	for name, c := range map[string]struct {
		input, required, want string
		passes                bool
	}{
		"counts skipped tests by the first line of their last message": {passes: true, required: "TestA", input: passing + `
output|q|TestB|    b_test.go:1: a log
output|q|TestB|    b_test.go:2: needs root
output|q|TestB|        mount /tmp/123: not permitted
skip|q|TestB|
output|q|TestC/sub|    c_test.go:9: needs root
skip|q|TestC/sub|
output|q|TestD|    d_test.go:9: 
skip|q|TestD|
pass|q||
`, want: "skipped:    2  needs root\nskipped:    1  TestD gives no reason\npackages: 2 passed, 0 failed\n"},
		"prints nothing of a test that passes": {passes: true, input: passing, want: `[1/3] Testing.
ok  p (cached)

== 1 tests and subtests passed in N s. The results of 1 packages came from Go's cache.
`},
		"prints the output of failed tests": {input: passing + `output|q|TestB/sub|=== RUN TestB/sub
output|q|TestB/sub|    b_test.go:1: wrong
fail|q|TestB/sub|
fail|q|TestB|
output|q||FAIL q
fail|q||
`, want: "(cached)\n    b_test.go:1: wrong\nFAIL q\n"},
		"prints a panic that follows a test that has passed": {input: passing + `run|q|TestHangs|
run|q|TestWaits|
pause|q|TestWaits|
output|q|TestB|--- PASS: TestB (0.00s)
output|q|TestB|panic: test timed out
output|q|TestB|goroutine 1
pass|q|TestB|
fail|q||
`, want: "panic: test timed out\ngoroutine 1\n\n== 2 tests and subtests passed in N s. The results of 1 packages came from Go's cache.\nFAILED: q TestHangs\n"},
		"counts a test and its package once, if a later step runs them again": {
			passes: true, required: "TestB", input: "skip|q|TestB|\npass|q||\npass|q|TestB|\npass|q||\n", want: "cache.\npackages: 1 passed, 0 failed\n",
		},
		"names failed and unfinished tests": {
			input: passing + "fail|q|TestB/sub|\nfail|q|TestB|\nrun|q|TestC|\nfail|q||\n", want: "FAILED: q TestB TestC\npackages: 1 passed, 1 failed\n",
		},
		"prints the compiler's errors":        {input: passing + "build-output|||q.go:1: undefined: x\nfail|q||\n", want: "q.go:1: undefined: x\n"},
		"fails a package that never ended":    {input: passing + "run|q|TestB|\n", want: "FAILED: q TestB\n"},
		"fails if a required test is skipped": {input: passing + "skip|q|TestB|\npass|q||\n", required: "TestB", want: "FAILED: TestB must run and pass\n"},
		"fails if nothing has run":            {want: "packages: 0 passed, 0 failed\n"},
	} {
		var out strings.Builder
		passed, err := run(strings.NewReader(events(c.input)), &out, strings.Fields(c.required))
		got := regexp.MustCompile(`in \d+ s`).ReplaceAllString(out.String(), "in N s")
		if err != nil || passed != c.passes || !strings.Contains(got, c.want) {
			t.Errorf("%s: passed %v, error %v, output:\n%s\nwant in it:\n%s", name, passed, err, got, c.want)
		}
	}
}
