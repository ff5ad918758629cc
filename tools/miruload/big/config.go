package big

import (
	"fmt"
	"io"
	"time"
)

// Config sets the size of the data and the measurement window.
type Config struct {
	// BinDir holds miructl and the daemons. Required.
	BinDir string
	// Keys to load. Default 10,000,000.
	Keys uint64
	// KeyBytes and ValueBytes are the sizes. Default 16 and 100.
	KeyBytes, ValueBytes int
	// Callers load and read. Default 256.
	Callers int
	// Window is how long reads and scans are measured. Default 30 s.
	Window time.Duration
	// Out receives progress messages. Required.
	Out io.Writer
}

func (c Config) withDefaults() Config {
	setDefault(&c.Keys, 10_000_000)
	setDefault(&c.KeyBytes, 16)
	setDefault(&c.ValueBytes, 100)
	setDefault(&c.Callers, 256)
	setDefault(&c.Window, 30*time.Second)
	return c
}

func setDefault[T comparable](field *T, value T) {
	var zero T
	if *field == zero {
		*field = value
	}
}

// The load checks the rest.
func (c Config) validate() error {
	if c.Window < 100*time.Millisecond {
		return fmt.Errorf("a window of %v: choose 100ms at least", c.Window)
	}
	return nil
}
