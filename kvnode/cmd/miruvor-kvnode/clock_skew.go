//go:build skewclock

package main

import (
	"os"
	"sync"
	"time"

	"github.com/spf13/pflag"
)

// clockFlags adds two flags for the fault-injection tool miruchaos. One shifts the store's wall clock. The other
// replaces the OS boot ID, to simulate a power failure.
//
// The tool cannot shift the clock from outside the process. Intercepting the C library has no effect on Go's clock,
// and Linux time namespaces do not cover the wall clock.
func (o *options) clockFlags(f *pflag.FlagSet) {
	var c shiftedClock
	f.StringVar(&c.file, "clock-offset-file", "", "`file` with a duration that is added to the wall clock")
	o.config.Now = c.now
	f.Func("boot-id-file", "`file` with the machine's boot ID, if it exists", func(path string) error {
		id, _ := os.ReadFile(path) // the file is missing until the first simulated reboot
		o.config.OSBoot = string(id)
		return nil
	})
}

// shiftedClock is the wall clock plus an offset that it reads from a file. A change of the file takes effect after a
// short delay.
type shiftedClock struct {
	file string

	mu     sync.Mutex
	read   time.Time
	offset time.Duration
}

func (c *shiftedClock) now() time.Time {
	c.mu.Lock()
	defer c.mu.Unlock()
	now := time.Now()
	if now.Sub(c.read) > 20*time.Millisecond {
		c.read = now
		// If the file is missing or is being written, parsing fails below, and the previous offset stays in effect.
		text, _ := os.ReadFile(c.file)
		if offset, err := time.ParseDuration(string(text)); err == nil {
			c.offset = offset
		}
	}
	return now.Add(c.offset)
}
