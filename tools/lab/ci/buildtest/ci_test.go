package buildtest

import (
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"testing"
)

const root = "../../../../"

func read(t *testing.T, file string) string {
	t.Helper()
	text, err := os.ReadFile(root + file)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

func TestTheWorkflowRunsEachSectionOfCIOnce(t *testing.T) {
	read(t, ".ci/run") // go test's cache then depends on the script
	out, err := exec.Command(root+".ci/run", "--list").Output()
	if err != nil {
		t.Fatal(err)
	}
	_, matrix, _ := strings.Cut(read(t, ".github/workflows/ci.yml"), "sections:\n")
	matrix, _, _ = strings.Cut(matrix, "uses:")
	got := slices.Sorted(slices.Values(regexp.MustCompile(`\w[\w-]*`).FindAllString(matrix, -1)))
	if want := slices.Sorted(strings.FieldsSeq(string(out))); !slices.Equal(got, want) {
		t.Errorf("the workflow runs %v, and .ci/run has %v", got, want)
	}
}

func TestCIRefusesAnUnknownSection(t *testing.T) {
	if out, err := exec.Command(root+".ci/run", "tset").CombinedOutput(); err == nil || !strings.Contains(string(out), "Choose from: test") {
		t.Errorf("%v: %s", err, out)
	}
}

// With a misspelled path, a step's result would outlast a change of its tests.
func TestEachReleaseStepNamesTargetsAndTestsThatExist(t *testing.T) {
	if _, err := os.Stat(root + ".git"); err != nil {
		t.Skip("needs a git checkout")
	}
	makefile := read(t, "Makefile")
	for _, row := range regexp.MustCompile(`(?m)^[^#\n].*`).FindAllString(read(t, ".ci/release-steps"), -1) {
		cells := strings.Split(row, ";")
		if len(cells) != 3 {
			t.Fatalf("%q needs three cells", row)
		}
		for _, form := range cells[:2] {
			if target := strings.Fields(form)[0]; !strings.Contains(makefile, "\n"+target+":") {
				t.Errorf("the Makefile lacks the target %s", target)
			}
		}
		list := exec.Command("git", append([]string{"-C", root, "ls-files", "--error-unmatch", "--"}, strings.Fields(cells[2])...)...)
		list.Stderr = t.Output()
		if err := list.Run(); err != nil {
			t.Errorf("%s: %v", row, err)
		}
	}
}
