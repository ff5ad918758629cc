package main

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// The README has a row for each patch, with its directed test, and no other rows.
func TestThePageListsEveryMutant(t *testing.T) {
	page, err := os.ReadFile("../mutants/README.md")
	if err != nil {
		t.Fatal(err)
	}
	listed := map[string]string{}
	for _, row := range regexp.MustCompile("(?m)^\\| `([a-z0-9-]+)` \\|(.*)$").FindAllStringSubmatch(string(page), -1) {
		listed[row[1]] = row[2]
	}
	patches, err := filepath.Glob("../mutants/*.patch")
	if err != nil || len(patches) == 0 {
		t.Fatalf("%d patches, %v", len(patches), err)
	}
	for _, path := range patches {
		name := strings.TrimSuffix(filepath.Base(path), ".patch")
		patch, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		row, ok := listed[name]
		delete(listed, name)
		onlyReal := inRealCluster.Match(patch)
		if test := directedBy(patch); !ok || test != nil && !strings.Contains(row, "`"+test.name+"`") || onlyReal && !strings.Contains(row, "`miruchaos`") {
			t.Errorf("the row of %s is %q", name, row)
		}
	}
	for name := range listed {
		t.Errorf("%s is listed, and there is no such patch", name)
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
	got := directedBy([]byte("A bug.\nFound by TestX in ./a/b.\n\n--- a/x\n"))
	if got == nil || *got != (directed{pkg: "./a/b", name: "TestX"}) {
		t.Errorf("%+v", got)
	}
	if got := directedBy([]byte("A bug that is Found by TestX in ./a/b.\n")); got != nil {
		t.Errorf("%+v", got)
	}
}
