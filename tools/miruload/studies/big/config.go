package big

import (
	"cmp"
	"fmt"
	"time"

	"github.com/miruvor/miruvor/tools/miruload/runner"
)

// Config sets the size of the data and the measurement window.
type Config struct {
	*runner.Runner
	// Keys to load. Default 10,000,000.
	Keys uint64
	// KeyBytes and ValueBytes are the sizes. Default 16 and 100.
	KeyBytes, ValueBytes int
	// Callers load and read. Default 256.
	Callers int
	// Window is how long reads and scans are measured. Default 30 s.
	Window time.Duration
}

func (c Config) withDefaults() Config {
	c.Keys = cmp.Or(c.Keys, 10_000_000)
	c.KeyBytes = cmp.Or(c.KeyBytes, 16)
	c.ValueBytes = cmp.Or(c.ValueBytes, 100)
	c.Callers = cmp.Or(c.Callers, 256)
	c.Window = cmp.Or(c.Window, 30*time.Second)
	return c
}

// The load checks the rest.
func (c Config) validate() error {
	if c.Window < 100*time.Millisecond {
		return fmt.Errorf("a window of %v: choose 100ms at least", c.Window)
	}
	return nil
}
