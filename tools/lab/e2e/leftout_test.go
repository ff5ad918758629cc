package e2e

import (
	"os"
	"path/filepath"
	"regexp"
	"testing"
)

// TestMain does not start the end-to-end tests without binaries. This test reports each as skipped, so that the summary
// of `make test` counts them.
func TestWithoutBinaries(t *testing.T) {
	if os.Getenv("MIRUVOR_BIN") != "" {
		return
	}
	files, _ := filepath.Glob("*_test.go") // the pattern is valid
	declaration := regexp.MustCompile(`(?m)^func (TestEndToEnd\w*)`)
	for _, file := range files {
		source, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		for _, match := range declaration.FindAllSubmatch(source, -1) {
			t.Run(string(match[1]), func(t *testing.T) { t.Skip("needs the built binaries: make e2e") })
		}
	}
}
