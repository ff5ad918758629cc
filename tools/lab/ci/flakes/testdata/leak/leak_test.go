// Package leak fails after its tests have passed, as a check for leaked goroutines does.
package leak

import (
	"os"
	"testing"
)

func TestMain(m *testing.M) {
	m.Run()
	if !testing.Verbose() { // it only lists the tests
		return
	}
	os.Exit(1)
}

func TestPasses(*testing.T) {}
