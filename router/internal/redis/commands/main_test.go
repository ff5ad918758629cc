package commands_test

import (
	"flag"
	"runtime/debug"
	"testing"

	"go.uber.org/goleak"
)

func TestMain(m *testing.M) {
	flag.Parse()
	if testing.Short() {
		debug.SetGCPercent(400) // the quick tests keep little data, and this saves a quarter of their CPU
	}
	goleak.VerifyTestMain(m)
}
