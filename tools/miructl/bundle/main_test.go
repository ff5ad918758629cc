package bundle_test

import (
	"os"
	"testing"
)

// TestMain keeps the files in memory if it can, because an installation syncs each one.
func TestMain(m *testing.M) {
	if dir, err := os.MkdirTemp("/dev/shm", "miruvor-test-"); err == nil {
		defer os.RemoveAll(dir)
		os.Setenv("TMPDIR", dir)
	}
	m.Run()
}
