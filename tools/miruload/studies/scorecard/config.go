package scorecard

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/miruvor/miruvor/tools/miruload/result"
	"github.com/miruvor/miruvor/tools/miruload/runner"
)

// Config selects the rows and their scale. Start from Defaults.
type Config struct {
	*runner.Runner
	// Etcd, Redis and Oxia are the peers' servers. The rows of a missing one are skipped.
	Etcd, Redis, Oxia string
	// Only names the rows to measure. Empty means all.
	Only runner.Only
	// Each load is measured for Window in each of the Rounds.
	Rounds int
	Window time.Duration
	// Keys are loaded for the comparisons with peers.
	Keys uint64
	// Reads among ManyKeys are compared with reads among FewKeys.
	ManyKeys, FewKeys uint64
	// Deletions precede the first key of a range.
	Deletions int
	// Kills is the number of failovers.
	Kills int
	// Save receives the table whenever it has changed. Required.
	Save func(*result.Study) error
}

// Defaults is the scale that the targets are set for.
func Defaults() Config {
	return Config{
		Etcd: "etcd", Redis: "redis-server", Oxia: "oxia", Rounds: 3, Window: 3 * time.Second,
		Keys: 100_000, ManyKeys: 50_000_000, FewKeys: 1_000_000, Deletions: 200_000, Kills: 25,
	}
}

// Names lists what Only may choose from, in the order of measurement.
func Names() (names []string) {
	for _, c := range comparisons() {
		names = append(names, c.name)
	}
	for _, s := range studies() {
		names = append(names, s.name)
	}
	return slices.Compact(names)
}

// Validate rejects a configuration before anything is started.
func (c Config) Validate() error {
	for _, name := range c.Only {
		if !slices.Contains(Names(), name) {
			return fmt.Errorf("row %q: choose of %s", name, strings.Join(Names(), ", "))
		}
	}
	switch {
	case c.Window < 100*time.Millisecond:
		return fmt.Errorf("a window of %v: choose 100ms at least", c.Window)
	case min(c.Rounds, c.Deletions, c.Kills) < 1 || min(c.Keys, c.ManyKeys, c.FewKeys) < 1:
		return errors.New("rounds, keys, deletions and kills must be positive: leave rows out with --only")
	case max(c.ManyKeys, c.FewKeys) > maxKeys:
		return fmt.Errorf("too many keys to sort in memory: choose %d at most", maxKeys)
	}
	return nil
}

const maxKeys = 1_000_000_000
