package failover

import (
	"cmp"
	"fmt"
	"time"

	"github.com/miruvor/miruvor/tools/miruload/runner"
)

// Config says what to do to the cluster.
type Config struct {
	*runner.Runner
	// Rounds is how often a store dies. Default 100.
	Rounds int
	// Planned stops stores in good order instead of killing them.
	Planned bool
	// Callers write all over the key space beside the probers. Default 64.
	Callers int
}

const (
	maxRounds  = 10_000
	maxCallers = 4096
)

func (c Config) withDefaults() Config {
	c.Rounds = cmp.Or(c.Rounds, 100)
	c.Callers = cmp.Or(c.Callers, 64)
	return c
}

func (c Config) validate() error {
	switch {
	case c.Rounds < 1 || c.Rounds > maxRounds:
		return fmt.Errorf("%d rounds: choose 1 to %d", c.Rounds, maxRounds)
	case c.Callers < 1 || c.Callers > maxCallers:
		return fmt.Errorf("%d callers: choose 1 to %d", c.Callers, maxCallers)
	}
	return nil
}

// Bounds of what a round waits for. A cluster that takes longer is broken, and
// the run ends with what is wrong.
const (
	backTimeout   = 30 * time.Second // until every shard of the store is written again
	settleTimeout = 60 * time.Second // until the store is back and all replicas are
	writeTimeout  = 10 * time.Second
	lookEvery     = 20 * time.Millisecond
)
