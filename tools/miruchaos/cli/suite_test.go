package cli

import (
	"regexp"
	"strings"
	"testing"
)

// Without binaries, a valid command line gets as far as starting its cluster.
func TestEverySuiteHasValidCommandLines(t *testing.T) {
	rounds := regexp.MustCompile(`\$(STORAGE_)?ROUNDS`)
	for name, lines := range suites {
		for _, line := range append([]string{"suite " + name}, lines...) {
			var said strings.Builder
			args := append(strings.Fields(rounds.ReplaceAllString(line, "1")), "--bin", t.TempDir())
			if code := Run(t.Context(), args, &said, &said); code != 1 || !strings.Contains(said.String(), "start a cluster: ") {
				t.Errorf("%s: exit code %d: %s", line, code, &said)
			}
		}
	}
}
