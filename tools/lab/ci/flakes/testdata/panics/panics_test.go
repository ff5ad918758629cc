// Package panics has tests that end their process, beside one that is not to blame.
package panics

import "testing"

func TestIsParallel(t *testing.T) { t.Parallel() }

func TestPanics(*testing.T) { panic("planted") }

func TestPanicsInASubtest(t *testing.T) {
	t.Run("subtest", func(*testing.T) { panic("planted") })
}
