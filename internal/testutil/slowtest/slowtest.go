// Package slowtest keeps slow tests out of the quick check, `make test`, and slow end-to-end tests out of CI. Only
// tests import it.
package slowtest

import (
	"os"
	"testing"
)

// Skip marks a test that computes for over a second, or waits for over five. It is skipped under -short, unless
// MIRUVOR_SLOW_TESTS is set. The release checks set that where they need -short for other reasons.
func Skip(t testing.TB) {
	t.Helper()
	if testing.Short() && os.Getenv("MIRUVOR_SLOW_TESTS") == "" {
		t.Skip("slow: run it without -short")
	}
}
