package bench

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/miruvor/miruvor/tools/miruload/result"
)

// Config says what to compare, and how long that may take.
type Config struct {
	// BinDir is the directory with the binaries of miructl and the daemons. Required.
	BinDir string
	// Beside is the directory of a second build of Miruvor, which is measured under the name "base". If this field is
	// empty, no second build is measured.
	Beside string
	// Etcd and Redis are the server programs of the systems to compare with. A missing program is left out, and the
	// report says so.
	Etcd, Redis string
	// Oxia is the server program of Oxia. If this field is empty, Oxia is not measured.
	Oxia string
	// Loads, if set, lists the measurements to make instead of the default ones. Each names a system, a workload and
	// a number of concurrent clients. A system that is not in the list is not started.
	Loads []Load
	// Window, if set, is the duration of each measurement. The total time limit in Budget is then ignored.
	Window time.Duration
	// NoFill skips writing the keys in advance, so that each system is empty when its measurements begin.
	NoFill bool
	// Earlier holds the results of a run that is to be resumed. Only the repetitions that are missing from those
	// results are measured.
	Earlier *result.Bench
	// Save, if set, is called after each measurement with all results so far.
	Save func(*result.Bench) error
	// Only, if not empty, restricts the benchmark to the systems with these names.
	Only []string
	// Budget bounds the duration of the whole run. Default 15 minutes.
	Budget time.Duration
	// Rounds is how many times each measurement is made. The default is 3, or 1 if Budget allows little time.
	Rounds int
	// Keys is the number of keys that are written before the load begins. Default 100,000.
	Keys uint64
	// KeyBytes and ValueBytes are the sizes of each key and each value. The defaults are 16 and 100.
	KeyBytes, ValueBytes int
	// Out receives progress messages. Required.
	Out io.Writer
}

const (
	smallBudget = 5 * time.Minute
	maxRounds   = 20
)

func (c Config) withDefaults() Config {
	c.Budget = cmp.Or(c.Budget, 15*time.Minute)
	c.Keys = cmp.Or(c.Keys, 100_000)
	c.KeyBytes = cmp.Or(c.KeyBytes, 16)
	c.ValueBytes = cmp.Or(c.ValueBytes, 100)
	if c.Rounds == 0 {
		c.Rounds = 3
		if c.Budget < smallBudget {
			c.Rounds = 1
		}
	}
	return c
}

func (c Config) validate() error {
	for _, name := range c.Only {
		if name == "base" && c.Beside == "" {
			return errors.New("base: say which build that is with --beside")
		}
		if !slices.Contains(ContenderNames(), name) {
			return fmt.Errorf("%q: choose of %s", name, strings.Join(ContenderNames(), ", "))
		}
	}
	if c.Rounds < 1 || c.Rounds > maxRounds {
		return fmt.Errorf("%d rounds: choose 1 to %d", c.Rounds, maxRounds)
	}
	if c.Window != 0 && c.Window < 100*time.Millisecond {
		return fmt.Errorf("a window of %v: choose 100ms at least", c.Window)
	}
	return nil
}

// chosen returns the systems to measure, as selected by c.Only and c.Loads. It leaves out any system whose binary is
// not installed. The second result has a message for the report about each such system.
func (c Config) chosen() (all []contender, missing []string) {
	binaries := map[string]string{
		"miruvor": filepath.Join(c.BinDir, "miructl"), "miruvor-settings": filepath.Join(c.BinDir, "miructl"),
		"base": filepath.Join(c.Beside, "miructl"),
		"etcd": c.Etcd, "redis-everysec": c.Redis, "redis-always": c.Redis, "oxia": c.Oxia,
	}
	for _, one := range contenders(c) {
		one.loads = c.Loads
		if len(one.jobs()) == 0 || (len(c.Only) > 0 && !slices.Contains(c.Only, one.name)) {
			continue
		}
		if _, err := exec.LookPath(binaries[one.name]); err != nil {
			missing = append(missing, fmt.Sprintf("%s was not measured: %v.", one.name, err))
			continue
		}
		all = append(all, one)
	}
	return all, missing
}
