// Package collections measures what hashes, lists, sorted sets and streams cost: small ones beside
// Redis (small.go), as the queues of BullMQ (bullmq.go), after many pops (aged.go), and with a
// million elements (large.go). Each load checks its replies, and what it leaves behind.
package collections

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/miruvor/miruvor/internal/text/plural"
	"github.com/miruvor/miruvor/tools/miruload/result"
	"github.com/miruvor/miruvor/tools/miruload/runner"
)

// Config describes a run.
type Config struct {
	*runner.Runner
	Redis    string // the program redis-server
	Callers  int    // each makes one call at a time
	Keys     int    // small collections of each type
	Elements int    // of a large collection; also the pops that age a queue
	Jobs     int    // of each measurement of BullMQ
	Window   time.Duration
	Rounds   int
	Only     runner.Only // names of tables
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
	ours, theirs, err := c.StartBesideRedis(ctx, c.Redis)
	if err != nil {
		return nil, err
	}
	s := &study{Config: c, ours: connect(ours, "miruvor-redis", c.Callers), theirs: connect(theirs, "redis", c.Callers)}
	s.theirs.wait = true
	defer s.ours.client.Close()
	defer s.theirs.client.Close()

	report := &result.Study{Title: "Collections", Intro: []string{fmt.Sprintf(
		"Three stores with 16 shards and default settings, and a Redis with two replicas and appendfsync everysec. "+
			"The loads of a row take turns of %v, for %s, "+
			"with %d connections and values of %d bytes. CPU is that of all servers. "+
			"Figures are medians of the rounds, and ratios have the lowest and the highest in brackets.",
		c.Window, plural.Of(c.Rounds, "round"), c.Callers, valueSize)}}
	return c.Only.AddTables(ctx, report, Tables, s.small, s.bullMQ, s.aged, s.large)
}

func (c Config) validate() error {
	if min(c.Callers, c.Keys, c.Elements, c.Jobs, c.Rounds) < 1 || c.Window <= 0 {
		return fmt.Errorf("--callers is %d, --keys %d, --elements %d, --jobs %d, --rounds %d and --window %v: give positive values",
			c.Callers, c.Keys, c.Elements, c.Jobs, c.Rounds, c.Window)
	}
	return c.Only.Check(Tables)
}

// compare lets two loads take turns, and returns their row: the rate, p99 and CPU time of the first,
// the rate and CPU time of the base, and the ratio of the CPU times.
func (s *study) compare(ctx context.Context, name string, l, base *runner.Load) ([]string, error) {
	if err := s.Compare(ctx, s.Rounds, s.Window, l, base); err != nil {
		return nil, err
	}
	return slices.Concat([]string{name}, l.Cells(), []string{base.Cells()[0], base.CPUCell(), l.Ratio(base, runner.Sample.CPUMicros)}), nil
}

// header names the columns of compare.
func header(base string) []string {
	return []string{"call", "per second", "p99", "CPU", base + ": per second", base + ": CPU", "CPU / " + base}
}
