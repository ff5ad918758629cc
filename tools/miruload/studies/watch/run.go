package watch

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/miruvor/miruvor/tools/miruload/cluster"
	"github.com/miruvor/miruvor/tools/miruload/result"
	"github.com/miruvor/miruvor/tools/miruload/runner"
)

// Config describes a run.
type Config struct {
	*runner.Runner
	Etcd string // the program; empty leaves etcd out

	Watchers    int
	Connections int // over which the watchers are spread
	// Rate and PrefixRate are the puts per second with a key for each watcher, and with one prefix.
	Rate, PrefixRate int
	// WriteInterval, unless it is zero, adds a cluster whose router has that --write-interval.
	WriteInterval time.Duration
	Window        time.Duration
	Rounds        int
}

const (
	maxWatchers = 1_000_000
	maxRate     = 1_000_000
	// prefixKeys is the number of keys below the prefix.
	prefixKeys = 64
)

func (c Config) validate() error {
	switch {
	case c.Watchers < 1 || c.Watchers > maxWatchers:
		return fmt.Errorf("--watchers is %d: give 1 to %d", c.Watchers, maxWatchers)
	case min(c.Rate, c.PrefixRate) < 1 || max(c.Rate, c.PrefixRate) > maxRate:
		return fmt.Errorf("--rate is %d and --prefix-rate is %d: give 1 to %d", c.Rate, c.PrefixRate, maxRate)
	case c.Connections < 1 || c.Rounds < 1 || c.Window <= 0:
		return fmt.Errorf("--connections is %d, --rounds is %d and --window is %v: give positive values", c.Connections, c.Rounds, c.Window)
	}
	return nil
}

// system is what is measured. Its clients use its first endpoint: the router, or etcd's leader.
type system struct {
	name, target string
	start        func(context.Context) (*cluster.Cluster, error)
}

func (c Config) systems() []system {
	ours := func(name string, flags ...string) system {
		flags = append(flags, fmt.Sprint("--router-flag=--max-watches=", c.Watchers))
		return system{name, "miruvor", func(ctx context.Context) (*cluster.Cluster, error) { return c.StartMiruvor(ctx, flags...) }}
	}
	all := []system{ours("Miruvor")}
	if c.WriteInterval != 0 {
		flag := fmt.Sprint("--write-interval=", c.WriteInterval)
		all = append(all, ours("Miruvor, "+flag, "--router-flag="+flag))
	}
	if c.Etcd != "" {
		all = append(all, system{"etcd", "etcd", func(ctx context.Context) (*cluster.Cluster, error) { return c.StartEtcd(ctx, c.Etcd) }})
	}
	return all
}

// scenario says who watches what.
type scenario struct {
	name string
	keys int
	// shared: every watcher follows all keys. Otherwise watcher n follows key n.
	shared bool
	rate   int
}

func (c Config) scenarios() []scenario {
	return []scenario{{"a key each", c.Watchers, false, c.Rate}, {"one prefix", prefixKeys, true, c.PrefixRate}}
}

// cell is one scenario on one system, with a measurement for each round.
type cell struct {
	scenario, system string
}

// Run measures each scenario on each system, on a new cluster each time. It fails with a
// [WrongEvents] if a watcher does not get exactly its events.
func Run(ctx context.Context, c Config) (*result.Study, error) {
	if err := c.validate(); err != nil {
		return nil, err
	}
	cells := map[cell][]measurement{}
	systems := c.systems()
	for round := range c.Rounds {
		for _, sc := range c.scenarios() {
			for _, s := range systems {
				c.Say("round %d of %d: %s: %s", round+1, c.Rounds, sc.name, s.name)
				m, err := measure(ctx, c, s, sc)
				if err != nil {
					return nil, fmt.Errorf("%s on %s: %w", sc.name, s.name, err)
				}
				cells[cell{sc.name, s.name}] = append(cells[cell{sc.name, s.name}], m)
			}
		}
		slices.Reverse(systems)
	}
	return study(c, cells), nil
}
