package buildtest

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// checkout is a git repository in which scripts/run-steps runs the steps a, b and c.
type checkout struct {
	t   *testing.T
	dir string
}

func newCheckout(t *testing.T) checkout {
	if _, err := exec.LookPath("git"); err != nil {
		t.Skip("needs git")
	}
	c := checkout{t, t.TempDir()}
	write(t, filepath.Join(c.dir, "tracked"), "one")
	cmd := exec.Command("sh", "-ec", "git init -q; git add .; git -c user.name=t -c user.email=t@example.com -c commit.gpgsign=false commit -qm first")
	cmd.Dir = c.dir
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	return c
}

// expect runs the steps, of which b runs a shell command, and checks which ran and whether all passed.
func (c checkout) expect(stepB, wantRan string, wantPassed bool, env ...string) string {
	c.t.Helper()
	script, err := filepath.Abs("../../../../scripts/run-steps")
	if err != nil {
		c.t.Fatal(err)
	}
	if _, err := os.Stat(script); err != nil { // go test's cache then depends on the script
		c.t.Fatal(err)
	}
	trace := filepath.Join(c.t.TempDir(), "trace")
	write(c.t, trace, "")
	cmd := exec.Command(script, "check", "a b c", "sh", "-c", `printf %s "$1" >>"$0"; [ "$1" != b ] || `+stepB, trace)
	cmd.Dir = c.dir
	cmd.Env = append(append(os.Environ(), "FRESH=", "STEP_SETTINGS=", "STEP_FORM="), env...)
	out, err := cmd.CombinedOutput()
	if ran, _ := os.ReadFile(trace); string(ran) != wantRan || (err == nil) != wantPassed {
		c.t.Fatalf("ran %q with the result %v, want %q and passed=%v:\n%s", ran, err, wantRan, wantPassed, out)
	}
	return string(out)
}

func TestStepsContinueAfterAFailureAndRememberIt(t *testing.T) {
	c := newCheckout(t)
	if out := c.expect("false", "abc", false); !strings.Contains(out, "2 passed, 1 failed, 0 not run") {
		t.Error(out)
	}
	if out := c.expect("true", "b", true); !strings.Contains(out, "it failed before") {
		t.Error(out)
	}
	c.expect("false", "", true)
	c.expect("true", "abc", true, "FRESH=1")
}

func TestAStepThatLeavesOutWorkHasNotPassed(t *testing.T) {
	for _, notice := range []string{
		"b: SKIPPED: a tool is missing", "backups are NOT tested", "THE DASHBOARD IS NOT TESTED", "--- SKIP: TestA", "testing: warning: no tests to run",
	} {
		c := newCheckout(t)
		if out := c.expect("echo "+notice+" >&2", "abc", false); !strings.Contains(out, "2 passed, 0 failed, 1 incomplete, 0 not run") {
			t.Error(out)
		}
		c.expect("true", "b", true)
	}
}

func TestTheSummaryCountsSkippedTests(t *testing.T) {
	const twoSkips = `printf '%s\n' '    --- SKIP: TestA/part (0.00s)' '=== SKIP: pkg TestB (0.00s)' '--- PASS: TestC (0.00s)'`
	if out := newCheckout(t).expect(twoSkips, "abc", true); strings.Count(out, "skipped tests") != 1 || !strings.Contains(out, "skipped tests: 2,") {
		t.Error(out)
	}
}

func TestStepsContinueAfterAnInterruption(t *testing.T) {
	c := newCheckout(t)
	if out := c.expect("kill -TERM $PPID", "ab", false); !strings.Contains(out, "1 passed, 0 failed, 2 not run") {
		t.Error(out)
	}
	c.expect("true", "bc", true)
}

func TestResultsOfStepsCountOnlyForTheSameSourceAndSettings(t *testing.T) {
	c := newCheckout(t)
	c.expect("true", "abc", true, "STEP_SETTINGS=ROUNDS=1")
	c.expect("true", "abc", true)
	for _, file := range []string{"tracked", "untracked"} {
		write(t, filepath.Join(c.dir, file), "two")
		c.expect("true", "abc", true)
	}
	c.expect("echo three >tracked", "ab", false, "FRESH=1")
}

func TestAResultStaysValidUntilTheProductOrItsStepChanges(t *testing.T) {
	c := newCheckout(t)
	write(t, filepath.Join(c.dir, ".ci/release-steps"), "# c has no row.\na ; A ; tools/lab/a docs/a.md\nb ; B ; b/*_test.go\n")
	c.expect("true", "ABc", true, "STEP_FORM=short")
	for _, change := range []struct{ command, outdates string }{
		{"mkdir -p docs b tools/lab; touch README.md docs/other.md", ""},
		{"touch docs/a.md", "A"},
		{"touch tools/lab/a", "Ac"},
		{"touch b/b_test.go", "Bc"},
		{"git config user.name t; git config user.email t@example.com; commit 01", ""},
		{"sed -i s/B/X/ .ci/release-steps", "X"},
		{"touch b/b.go", "AXc"},
		{"rm tracked", "AXc"},
		{"commit 02", ""},
	} {
		c.must(change.command)
		c.expect("true", change.outdates, true, "STEP_FORM=short")
	}
	c.expect("true", "ab", true) // a short form does not count as the long one
}
