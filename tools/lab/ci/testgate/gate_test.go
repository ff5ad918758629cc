package main

import (
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/miruvor/miruvor/internal/testutil/slowtest"
)

const failures = "./testdata/failures"

func TestOnlyAListedTestThatOnlyTimedOutRunsAgain(t *testing.T) {
	slowtest.Skip(t)
	binary := filepath.Join(t.TempDir(), "failures")
	if out, err := exec.Command("go", "test", "-c", "-o", binary, failures).CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	for tests, want := range map[string]string{
		"TestTimeout|TestPasses|TestSkips": "",
		"TestTimeoutInSubtests":            "",
		"TestUnlistedTimeout":              "does not list it",
		"TestWrongData":                    "neither a timeout",
		"TestSilentFailure":                "neither a timeout",
		"TestTimeout|TestWrongData":        "neither a timeout",
		"TestWrongDataInSibling":           "neither a timeout",
		"TestWrongDataBeforeTimeout":       "more than a timeout",
		"TestWrongDataAfterTimeout":        "more than a timeout",
		"TestWrongDataInParent":            "more than a timeout",
		"TestPanicAfterTimeout":            "more than a timeout",
		"TestTimeout|TestExit":             "is not run again",
	} {
		events, err := exec.Command("go", "tool", "test2json", "-p", "p", binary, "-test.v=test2json", "-test.run=^("+tests+")$").Output()
		if err == nil || len(events) == 0 {
			t.Fatalf("%s must run and fail: %v", tests, err)
		}
		listed := slices.DeleteFunc(strings.Split(tests, "|"), func(test string) bool { return test == "TestUnlistedTimeout" })
		err = parseResults(events).finalFailures(map[string][]string{"p": listed})
		if (err == nil) != (want == "") || (err != nil && !strings.Contains(err.Error(), want)) {
			t.Errorf("%s: got %v, want %q\n%s", tests, err, want, events)
		}
	}
}

// A leaked goroutine is such a failure. A second run would select no test, and pass.
func TestAFailureOutsideTheTestsIsFinal(t *testing.T) {
	events := `{"Action":"pass","Package":"p","Test":"TestA"}
		{"Action":"fail","Package":"p"}`
	if parseResults([]byte(events)).finalFailures(map[string][]string{"p": {"TestA"}}) == nil {
		t.Error("the package may run again")
	}
}

func TestOnlyASecondRunThatPassesCountsAsFlaky(t *testing.T) {
	slowtest.Skip(t)
	report := filepath.Join(t.TempDir(), "flaky")
	for test, final := range map[string]bool{"TestPasses": false, "TestSkips": true, "TestWrongData": true} {
		if _, err := run(report, []string{"-test.run=^" + test + "$", failures}, io.Discard); (err != nil) != final {
			t.Errorf("%s: got %v, want a final failure: %v", test, err, final)
		}
	}
	want := "FLAKY: " + failures + " TestPasses\n"
	if got, err := os.ReadFile(report); string(got) != want {
		t.Errorf("the report is %q, want %q: %v", got, want, err)
	}
}

func TestListedTestsExist(t *testing.T) {
	for pkg, tests := range repeatable {
		files, _ := filepath.Glob(strings.Replace(pkg, "github.com/miruvor/miruvor", "../../../..", 1) + "/*_test.go")
		var source strings.Builder
		for _, file := range files {
			text, _ := os.ReadFile(file)
			source.Write(text)
		}
		for _, test := range tests {
			if !strings.Contains(source.String(), "\nfunc "+test+"(") {
				t.Errorf("%s has no %s: update repeatable.go", pkg, test)
			}
		}
	}
}

func TestARerunKeepsTheFlagsAndRunsOneTest(t *testing.T) {
	args, name := forRerun([]string{"-race", "./pd/...", "./router/...", "-test.run=^TestA$", "m/pd"})
	if !slices.Equal(args, []string{"-race", "-count=1", "-test.run=^TestA$", "m/pd"}) || name != "m/pd TestA" {
		t.Errorf("got %q for %q", args, name)
	}
}
