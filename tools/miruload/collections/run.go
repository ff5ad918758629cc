// Package collections measures what hashes, lists, sorted sets and streams cost: small ones beside
// Redis (small.go), as the queues of BullMQ (bullmq.go), after many pops (aged.go), and with a
// million elements (large.go). Each load checks its replies, and what it leaves behind.
package collections

import (
	"context"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/miruvor/miruvor/internal/plural"
	"github.com/miruvor/miruvor/tools/miruload/cluster"
	"github.com/miruvor/miruvor/tools/miruload/result"
	"github.com/miruvor/miruvor/tools/miruload/turns"
)

// Config describes a run.
type Config struct {
	BinDir   string // of miructl and the daemons
	Redis    string // the program redis-server
	Callers  int    // each makes one call at a time
	Keys     int    // small collections of each type
	Elements int    // of a large collection; also the pops that age a queue
	Jobs     int    // of each measurement of BullMQ
	Window   time.Duration
	Rounds   int
	Only     []string  // names of tables; empty means all
	Out      io.Writer // for progress messages
}

// Tables names what Run measures, in its order. The large collections are last, because the
// compactions after their filling would count for the others.
var Tables = []string{"small", "bullmq", "aged", "large"}

// study is one run.
type study struct {
	Config
	ours, theirs *server
}

// Run starts the clusters, measures each table, and stops them. After an error it returns the
// tables that were complete.
func Run(ctx context.Context, c Config) (*result.Study, error) {
	if err := c.validate(); err != nil {
		return nil, err
	}
	began := time.Now()
	theirs, err := cluster.Redis(ctx, c.Redis, "everysec")
	if err != nil {
		return nil, err
	}
	defer theirs.Stop()
	ours, err := cluster.Miruvor(ctx, c.BinDir)
	if err != nil {
		return nil, err
	}
	defer ours.Stop()
	s := &study{Config: c, ours: connect(ours, "miruvor-redis", c.Callers), theirs: connect(theirs, "redis", c.Callers)}
	s.theirs.wait = true
	defer s.ours.client.Close()
	defer s.theirs.client.Close()

	report := &result.Study{Title: "Collections", Intro: []string{fmt.Sprintf(
		"Three stores with 16 shards, and a Redis with two replicas and appendfsync everysec. The loads of a row take turns of %v, for %s, "+
			"with %d connections and values of %d bytes. CPU is that of all servers. "+
			"Figures are medians of the rounds, and ratios have the lowest and the highest in brackets.",
		c.Window, plural.Of(c.Rounds, "round"), c.Callers, valueSize)}}
	for i, measure := range []func(context.Context) (result.Table, error){s.small, s.bullMQ, s.aged, s.large} {
		if !c.Measures(Tables[i]) {
			continue
		}
		var table result.Table
		if table, err = measure(ctx); err != nil {
			break
		}
		report.Tables = append(report.Tables, table)
	}
	if len(report.Tables) == 0 {
		return nil, err
	}
	report.Stamp(began)
	return report, err
}

// Measures reports whether the run includes a table.
func (c Config) Measures(table string) bool {
	return len(c.Only) == 0 || slices.Contains(c.Only, table)
}

func (c Config) validate() error {
	if min(c.Callers, c.Keys, c.Elements, c.Jobs, c.Rounds) < 1 || c.Window <= 0 {
		return fmt.Errorf("--callers is %d, --keys %d, --elements %d, --jobs %d, --rounds %d and --window %v: give positive values",
			c.Callers, c.Keys, c.Elements, c.Jobs, c.Rounds, c.Window)
	}
	for _, name := range c.Only {
		if !slices.Contains(Tables, name) {
			return fmt.Errorf("--only names %q: choose from %s", name, strings.Join(Tables, ", "))
		}
	}
	return nil
}

// compare lets two loads take turns, and returns their row: the rate, p99 and CPU time of the first,
// the rate and CPU time of the base, and the ratio of the CPU times.
func (s *study) compare(ctx context.Context, name string, l, base *turns.Load) ([]string, error) {
	if err := turns.Take(ctx, s.Out, s.Rounds, s.Window, l, base); err != nil {
		return nil, err
	}
	return slices.Concat([]string{name}, l.Cells(), []string{base.Cells()[0], base.CPUCell(), l.Ratio(base, turns.Turn.CPUMicros)}), nil
}

// header names the columns of compare.
func header(base string) []string {
	return []string{"call", "per second", "p99", "CPU", base + ": per second", base + ": CPU", "CPU / " + base}
}
