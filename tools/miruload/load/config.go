package load

import (
	"cmp"
	"errors"
	"fmt"
	"time"

	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/tools/internal/usage"
	"github.com/miruvor/miruvor/tools/internal/workload"
	"github.com/miruvor/miruvor/tools/miruload/result"
	"github.com/miruvor/miruvor/tools/miruload/target"
)

// Config describes a load and the system that it runs against.
type Config struct {
	Target string // the name of the system under test, for the result
	// Connections are shared by the callers evenly. Required.
	Connections []target.KV
	// Servers are the processes whose CPU time is measured. The list may be empty.
	Servers []usage.Process

	// Mix is the mix of operations: "get", "put", "ycsb-a" to "ycsb-f", or weights such as "read=9,update=1". The
	// default is "get".
	Mix string
	// Distribution says how keys are chosen: "uniform", "zipfian" or "latest". The default depends on the field Mix.
	Distribution string
	// Keys is the number of keys that exist before the load begins. Default 100,000.
	Keys uint64
	// KeyBytes is the size of a key. Default 16.
	KeyBytes int
	// OrderedKeys makes the key order match the order of the keys' indexes. Load.Fill then writes in key order, and
	// causes few compactions.
	OrderedKeys bool
	// ValueBytes is the size of a value. Default 100; at most 4 MiB.
	ValueBytes int
	// Seed determines the keys and operations.
	Seed uint64

	// Callers is the number of concurrent callers. Default 64. In an open loop it bounds the operations in flight.
	Callers int
	// Rate is how many operations are due per second, however fast the store answers (an open loop). If it is 0, each
	// caller sends its next operation when the previous operation is answered (a closed loop).
	Rate float64
	// Warmup is how long the load runs before the measurement begins. The default is 2 s. A negative value means no
	// warm-up.
	Warmup time.Duration
	// Interval is the time between two points of the result's timeline. If it is not positive, it is derived from the
	// field Duration.
	Interval time.Duration
	// Duration is how long the load is measured. The default is 10 s.
	Duration time.Duration
	// Timeout bounds one operation. Default 10 s.
	Timeout time.Duration
	// Verify checks every read against the acknowledged writes. If it is set, writes to the same key run one at a
	// time.
	Verify bool
	// Progress, if set, is called after every interval.
	Progress func(result.Interval)
	// Filled, if set, receives the number of keys that Fill just wrote. Calls are concurrent.
	Filled func(keys int)
}

const (
	maxCallers = 1 << 16
	maxRate    = 10_000_000
)

// WithDefaults fills in what was left out.
func (c Config) WithDefaults() Config {
	c.Mix = cmp.Or(c.Mix, "get")
	c.Keys = cmp.Or(c.Keys, 100_000)
	c.KeyBytes = cmp.Or(c.KeyBytes, 16)
	c.ValueBytes = cmp.Or(c.ValueBytes, 100)
	c.Seed = cmp.Or(c.Seed, 1)
	c.Callers = cmp.Or(c.Callers, 64)
	c.Warmup = cmp.Or(c.Warmup, 2*time.Second)
	c.Duration = cmp.Or(c.Duration, 10*time.Second)
	c.Timeout = cmp.Or(c.Timeout, 10*time.Second)
	c.Warmup = max(c.Warmup, 0)
	if c.Progress == nil {
		c.Progress = func(result.Interval) {}
	}
	if c.Filled == nil {
		c.Filled = func(int) {}
	}
	if m, err := workload.ParseMix(c.Mix); err == nil {
		c.Distribution = cmp.Or(c.Distribution, m.Distribution)
	}
	return c
}

// Validate rejects an invalid configuration.
func (c Config) Validate() error {
	if _, err := workload.ParseMix(c.Mix); err != nil {
		return err
	}
	if _, err := c.keys(); err != nil {
		return err
	}
	switch {
	case c.Callers < 1 || c.Callers > maxCallers:
		return fmt.Errorf("%d callers: choose 1 to %d", c.Callers, maxCallers)
	case c.ValueBytes < 1 || c.ValueBytes > command.MaxValue:
		return fmt.Errorf("value size %d: choose 1 to %d bytes", c.ValueBytes, command.MaxValue)
	case c.Verify && c.ValueBytes < headerBytes:
		return fmt.Errorf("value size %d: a value that can be verified has at least %d bytes", c.ValueBytes, headerBytes)
	case c.Rate < 0 || c.Rate > maxRate:
		return fmt.Errorf("rate %g: choose 0 to %d operations per second", c.Rate, maxRate)
	case c.Duration < 100*time.Millisecond:
		return errors.New("the measured window must last 100 ms at least")
	case c.Timeout <= 0:
		return errors.New("the timeout must be positive")
	}
	_, err := workload.NewDistribution(c.Distribution, 1)
	return err
}

// keys returns the generator of the load's keys. If keys have 16 bytes or more, the generator has room for 2^32
// further keys from inserts.
func (c Config) keys() (workload.Keys, error) {
	const room = 1 << 32
	if c.KeyBytes >= 16 {
		return workload.NewKeys(c.KeyBytes, c.Keys+room)
	}
	return workload.NewKeys(c.KeyBytes, c.Keys)
}

// describe returns the load's parameters in the form in which a result records them.
func (c Config) describe() result.Load {
	return result.Load{
		Target: c.Target, Mix: c.Mix, Distribution: c.Distribution,
		Callers: c.Callers, Connections: len(c.Connections), Rate: c.Rate,
		Keys: c.Keys, KeyBytes: c.KeyBytes, ValueBytes: c.ValueBytes,
		WarmupSecs: c.Warmup.Seconds(), Seed: c.Seed,
	}
}
