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
	// Connections are the clients of the system under test. The goroutines that send operations are spread evenly
	// over them. Required.
	Connections []target.KV
	// Servers are the processes whose CPU time is measured. The list may be empty.
	Servers []usage.Process

	// Mix is the mix of operations: "get", "put", "ranges", "ycsb-a" to "ycsb-f", or weights such as
	// "read=9,update=1". The default is "get".
	Mix string
	// Distribution says how each operation picks its key:
	//   - "uniform": all keys are equally likely.
	//   - "zipfian": a few keys are very popular.
	//   - "latest": the most recently inserted keys are the most popular.
	//
	// Each workload in the field Mix has its own default.
	Distribution string
	// Keys is the number of keys that exist before the load begins. Default 100,000.
	Keys uint64
	// Prefix comes before each key. A load on a cluster that others use needs one from [NewPrefix].
	Prefix string
	// KeyBytes is the size of a key, without the prefix and the tag of its range. Default 16. Near Miruvor's
	// limit for a key, they take the place of padding.
	KeyBytes int
	// OrderedKeys generates the keys so that key number n sorts before key number n+1. Load.Fill then writes in key
	// order, which causes few compactions.
	OrderedKeys bool
	// ValueBytes is the size of a value. Default 100; at most 4 MiB.
	ValueBytes int
	// Seed is the seed for the random choice of operations and of their keys.
	Seed uint64

	// Callers is the number of goroutines that send operations. Default 64. Each has at most one operation in flight,
	// even if Rate is set.
	Callers int
	// Rate is the fixed number of operations that are scheduled per second, regardless of how fast the system
	// answers. If it is 0, each goroutine sends its next operation as soon as its previous one is answered.
	Rate float64
	// Warmup is how long the load runs before the measurement begins. The default is 2 s. A negative value means no
	// warm-up.
	Warmup time.Duration
	// Interval is how often throughput and latency are recorded in result.Run.Timeline. If it is not positive, it is
	// derived from the field Duration.
	Interval time.Duration
	// Duration is how long the load is measured. The default is 10 s.
	Duration time.Duration
	// Timeout bounds one operation. Default 10 s.
	Timeout time.Duration
	// Verify, if true, makes the load check that no read returns a stale or wrong value. Writes to the same key then
	// run one at a time, so that their order is known.
	Verify bool
	// Progress, if set, is called periodically during the measurement, with the throughput and latency since the
	// previous call.
	Progress func(result.Interval)
	// Filled, if set, receives the number of keys that Fill just wrote. Calls are concurrent.
	Filled func(keys int)
}

const (
	maxCallers = 1 << 16
	maxRate    = 10_000_000
)

// WithDefaults returns a copy of c in which unset fields have their default values.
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

// The method "keys" returns a generator that turns a key's number into the key's bytes. If keys have at least 16
// bytes, the generator leaves room for a workload to insert 2^32 more keys. With shorter keys, it is sized for c.Keys
// only.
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
		Prefix: c.Prefix, Keys: c.Keys, KeyBytes: c.KeyBytes, ValueBytes: c.ValueBytes,
		WarmupSecs: c.Warmup.Seconds(), Seed: c.Seed,
	}
}
