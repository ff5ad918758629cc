package sweep

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/miruvor/miruvor/tools/internal/workload"
)

// Config says what to vary and how long to look.
type Config struct {
	// BinDir holds miructl and the daemons. Required.
	BinDir string
	// Only names what is varied. Empty means everything.
	Only []string
	// Points replaces the usual points of the one thing that is varied.
	Points []int
	// Mixes are the workloads at each point, in this order. Default put and get.
	Mixes []string
	// Callers, if set, replaces the usual number of callers, unless that is what is varied.
	Callers int
	// Most leaves out the points beyond it; 0 leaves out none.
	Most int
	// Rounds is how often each point is measured. Default 1.
	Rounds int
	// Window is how long a point is measured. Default 4 s.
	Window time.Duration
	// Out receives progress messages. Required.
	Out io.Writer
}

const maxRounds = 20

func (c Config) withDefaults() Config {
	if len(c.Only) == 0 {
		c.Only = Names()
	}
	if len(c.Mixes) == 0 {
		c.Mixes = []string{"put", "get"}
	}
	c.Mixes = distinct(c.Mixes)
	c.Points = distinct(c.Points)
	c.Rounds = cmp.Or(c.Rounds, 1)
	c.Window = cmp.Or(c.Window, 4*time.Second)
	return c
}

// distinct keeps the first of equal values.
func distinct[T comparable](all []T) (kept []T) {
	for _, one := range all {
		if !slices.Contains(kept, one) {
			kept = append(kept, one)
		}
	}
	return kept
}

func (c Config) validate() error {
	for _, mix := range c.Mixes {
		if _, err := workload.ParseMix(mix); err != nil {
			return err
		}
	}
	for _, name := range c.Only {
		if !slices.Contains(Names(), name) {
			return fmt.Errorf("%q: choose of %s", name, strings.Join(Names(), ", "))
		}
	}
	switch {
	case len(c.Points) > 0 && len(c.Only) != 1:
		return errors.New("--points needs one thing to vary: name it with --only")
	case len(c.Points) > 0 && slices.Min(c.Points) < 1:
		return fmt.Errorf("points %v: choose positive numbers", c.Points)
	case c.Callers < 0:
		return fmt.Errorf("%d callers: choose a positive number", c.Callers)
	case c.Rounds < 1 || c.Rounds > maxRounds:
		return fmt.Errorf("%d rounds: choose 1 to %d", c.Rounds, maxRounds)
	case c.Window < 100*time.Millisecond:
		return fmt.Errorf("a window of %v: choose 100ms at least", c.Window)
	case c.Most < 0:
		return fmt.Errorf("at most %d: choose a positive number", c.Most)
	}
	return nil
}
