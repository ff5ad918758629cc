package main

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// A patch is the only record of its bug. The runner ignores a misspelled "Found by" line, and would
// then look for the bug in the wrong place.
func TestEveryPatchDescribesItsBug(t *testing.T) {
	patches, err := filepath.Glob("../mutants/*.patch")
	if err != nil || len(patches) == 0 {
		t.Fatalf("%d patches, %v", len(patches), err)
	}
	for _, path := range patches {
		patch, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		header, _, _ := strings.Cut(string(patch), "--- a/")
		description, _, _ := strings.Cut(header, "\n")
		if !strings.HasSuffix(description, ".") || strings.HasPrefix(description, "Found by") {
			t.Errorf("%s must begin with a line that describes its bug in whole sentences, not with %q", path, description)
		}
		if inRealCluster.MatchString(header) && !reportedAs.MatchString(header) {
			t.Errorf("%s must say what miruchaos reports", path)
		}
		for line := range strings.Lines(header) {
			known := directedLine.MatchString(line) || bySomeSeeds.MatchString(line) || byRouterSeeds.MatchString(line) || inRealCluster.MatchString(line)
			if strings.HasPrefix(line, "Found by") && !known {
				t.Errorf("%s: the runner does not understand %q", path, line)
			}
		}
	}
}

// A stale patch must fail here, without waiting for the next make mutants.
func TestEveryPatchApplies(t *testing.T) {
	t.Chdir("../../../..")
	patches, err := filepath.Glob("tools/lab/simulator/mutants/*.patch")
	if err != nil || len(patches) == 0 {
		t.Fatalf("%d patches, %v", len(patches), err)
	}
	for _, path := range patches {
		m := mutant{patch: path, dir: t.TempDir()}
		if files, err := m.apply(); err != nil || len(files) == 0 {
			t.Errorf("%s patches %d files: %v", m.name(), len(files), err)
		}
	}
}

func TestOnlyALineOfItsOwnNamesATest(t *testing.T) {
	got := directedBy([]byte("A bug.\nFound by TestX in ./a/b.\nFound by TestY/z in ./c.\n\n--- a/x\n"))
	if !slices.Equal(got, []directed{{pkg: "./a/b", name: "TestX"}, {pkg: "./c", name: "TestY/z"}}) {
		t.Errorf("%+v", got)
	}
	if got := directedBy([]byte("A bug that is Found by TestX in ./a/b.\n")); got != nil {
		t.Errorf("%+v", got)
	}
}

func TestOnlyTheNamedViolationCountsAsAFind(t *testing.T) {
	m := mutant{report: regexp.MustCompile("is not linearizable")}
	for out, found := range map[string]bool{
		"miruchaos: round 2, kill: the history of a is not linearizable":                           true,
		"miruchaos: round 2, kill: the check of a timed out\nthe history of b is not linearizable": true,
		"miruchaos: round 2, kill: the cluster does not recover: context deadline exceeded":        false,
		"a log says: is not linearizable\nmiruchaos: round 2, kill: context deadline exceeded":     false,
		"miruchaos: the cluster does not start":                                                    false,
	} {
		if _, _, err := m.findReport(out); (err == nil) != found {
			t.Errorf("%q: %v", out, err)
		}
	}
}
