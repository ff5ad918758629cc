// Package watch compares the cost of many watchers on one Miruvor router and on one etcd server.
//
// A measurement starts a cluster and writes at a constant rate, first without watchers and then with them. Each value
// contains its key, a per-key sequence number, and the put's scheduled time. From these, a watcher computes each
// event's delay, and detects missing or reordered events.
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

// Study declares the command `miruload watch`.
func Study(r *runner.Runner) runner.Study {
	s := &study{Runner: r}
	return runner.Study{
		Name:  "watch",
		Short: "Measure many watchers on one router beside etcd",
		Long: `Starts three stores with a router, and three servers of etcd, in turn. Measures
the servers' CPU per event, their memory and the delay of events, with a key for
each watcher and with one prefix for all. Exit code 6 if an event is missing,
repeated or out of order.`,
		Flags: func(f *runner.Flags) {
			f.StringVar(&s.Etcd, "etcd", "etcd", "`program` of etcd; empty leaves it out")
			runner.Number(f, &s.Watchers, "watchers", 10_000, "watches that are open at once").AtMost(maxWatchers)
			runner.Number(f, &s.Connections, "connections", 100, "clients over which the watchers are spread")
			runner.Number(f, &s.Rate, "rate", 2000, "puts per second when each watcher has its own key").AtMost(maxRate)
			runner.Number(f, &s.PrefixRate, "prefix-rate", 2, "puts per second when all watchers follow one prefix").AtMost(maxRate)
			f.DurationVar(&s.WriteInterval, "write-interval", 5*time.Millisecond, "also measure a router with this --write-interval; 0 leaves it out")
			runner.Number(f, &s.Window, "window", 5*time.Second, "time of each measurement")
			runner.Number(f, &s.Rounds, "rounds", 2, "measurements of each system and scenario")
		},
		Run: s.run,
	}
}

type study struct {
	*runner.Runner
	Etcd                  string
	Watchers, Connections int
	Rate, PrefixRate      int
	WriteInterval         time.Duration
}

const (
	maxWatchers = 1_000_000
	maxRate     = 1_000_000
	// prefixKeys is the number of keys in the scenario in which all watchers watch one prefix.
	prefixKeys = 64
)

// system is a system under test. The clients use only the cluster's first endpoint, which is Miruvor's router or
// etcd's leader.
type system struct {
	name, target string
	start        func(context.Context) (*cluster.Cluster, error)
}

func (s *study) systems() []system {
	ours := func(name string, flags ...string) system {
		flags = append(flags, fmt.Sprint("--router-flag=--max-watches=", s.Watchers))
		return system{name, "miruvor", func(ctx context.Context) (*cluster.Cluster, error) { return s.StartMiruvor(ctx, flags...) }}
	}
	all := []system{ours("Miruvor")}
	if s.WriteInterval != 0 {
		flag := fmt.Sprint("--write-interval=", s.WriteInterval)
		all = append(all, ours("Miruvor, "+flag, "--router-flag="+flag))
	}
	if s.Etcd != "" {
		all = append(all, system{"etcd", "etcd", func(ctx context.Context) (*cluster.Cluster, error) { return s.StartEtcd(ctx, s.Etcd) }})
	}
	return all
}

// scenario says which keys each watcher watches, and at which rate the keys are written.
type scenario struct {
	name string
	keys int
	// shared is true if every watcher watches all keys. Otherwise the nth watcher watches only the nth key.
	shared bool
	rate   int
}

func (s *study) scenarios() []scenario {
	return []scenario{{"a key each", s.Watchers, false, s.Rate}, {"one prefix", prefixKeys, true, s.PrefixRate}}
}

// cell identifies the measurements of one scenario on one system.
type cell struct {
	scenario, system string
}

// run measures each scenario on each system, on a new cluster each time. It fails with a [runner.CheckError] if a
// watcher misses an event, or gets an unexpected one.
func (s *study) run(ctx context.Context) (*result.Study, error) {
	if err := runner.CheckEtcd(s.Etcd); err != nil {
		return nil, err
	}
	cells := map[cell][]measurement{}
	systems := s.systems()
	for round := range s.Rounds {
		for _, sc := range s.scenarios() {
			for _, sys := range systems {
				s.Say("round %d of %d: %s: %s", round+1, s.Rounds, sc.name, sys.name)
				m, err := s.measure(ctx, sys, sc)
				if err != nil {
					return nil, fmt.Errorf("%s on %s: %w", sc.name, sys.name, err)
				}
				cells[cell{sc.name, sys.name}] = append(cells[cell{sc.name, sys.name}], m)
			}
		}
		slices.Reverse(systems)
	}
	return s.report(cells), nil
}
