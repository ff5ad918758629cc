// Package slowtest keeps slow tests out of the quick check, `make test`. Only tests import it.
package slowtest

import (
	"os"
	"testing"
)

// Skip marks a test that computes for over a second, or waits for over five. It is skipped under -short, unless
// MIRUVOR_SLOW_TESTS is set. The race detector and the sanitizers need that, because they cannot do without -short.
func Skip(t testing.TB) {
	t.Helper()
	if testing.Short() && os.Getenv("MIRUVOR_SLOW_TESTS") == "" {
		t.Skip("slow: make test-all runs it")
	}
}
