// Package collections measures the cost of hashes, lists, sorted sets and streams:
//   - small collections, compared with Redis (small.go)
//   - BullMQ queues (bullmq.go)
//   - queues after many pops (aged.go)
//   - collections of a million elements (large.go)
//
// Each workload also checks that the replies and the final data are correct.
package collections

import (
	"context"
	"fmt"
	"os/exec"
	"time"

	"github.com/miruvor/miruvor/internal/text/plural"
	"github.com/miruvor/miruvor/tools/miruload/cluster"
	"github.com/miruvor/miruvor/tools/miruload/result"
	"github.com/miruvor/miruvor/tools/miruload/runner"
)

// Study declares the command `miruload collections`.
func Study(r *runner.Runner) runner.Study {
	s := &study{Runner: r}
	return runner.Study{
		Name:  "collections",
		Short: "Measure hashes, lists, sorted sets, streams and BullMQ beside Redis",
		Long: `Starts a cluster, and a Redis with two replicas. Measures writes to small
collections and the job queue BullMQ on both; then a queue after many pops beside
a new one, and large collections beside small ones. Fails if a call fails, or an
element or a job is lost. BullMQ needs Node.js, and is fetched with npm.`,
		Flags: func(f *runner.Flags) {
			f.StringVar(&s.Redis, "redis", "redis-server", "`program` of Redis")
			runner.Number(f, &s.Callers, "callers", 64, "connections, each with one call at a time")
			runner.Number(f, &s.Keys, "keys", 10_000, "small collections of each type")
			runner.Number(f, &s.Elements, "elements", 1_000_000, "elements of a large collection, and pops that age a queue")
			runner.Number(f, &s.Jobs, "jobs", 4000, "jobs in each measurement of BullMQ")
			runner.Number(f, &s.Window, "window", 1500*time.Millisecond, "time of each other measurement")
			runner.Number(f, &s.Rounds, "rounds", 3, "measurements of each load")
		},
		Run: s.setUp,
		// Measure the large collections last. Filling them causes compactions, whose CPU time would distort any later
		// measurement.
		Tables: []runner.Table{
			{Name: "small", Measure: s.small},
			{Name: "bullmq", Measure: s.bullMQ},
			{Name: "aged", Measure: s.aged},
			{Name: "large", Measure: s.large},
		},
	}
}

// study holds the flags of `miruload collections`, and the clusters that its measurements share. "ours" is Miruvor,
// and "theirs" is Redis.
type study struct {
	*runner.Runner
	Redis                         string
	Callers, Keys, Elements, Jobs int

	ours, theirs *server
}

func (s *study) setUp(ctx context.Context) (*result.Study, error) {
	if _, err := exec.LookPath("npm"); err != nil && s.Only.Has("bullmq") {
		return nil, fmt.Errorf("install npm, or leave BullMQ out with --only: %w", err)
	}
	ours, theirs, err := s.StartBesideRedis(ctx, s.Redis)
	if err != nil {
		return nil, err
	}
	s.ours, s.theirs = s.connect(ours, "miruvor-redis"), s.connect(theirs, "redis")
	s.theirs.wait = true
	return &result.Study{Title: "Collections", Intro: []string{fmt.Sprintf(
		"Three stores with 16 shards and default settings, and a Redis with two replicas and appendfsync everysec. "+
			"The loads of a row take turns of %v, for %s, "+
			"with %d connections and values of %d bytes. CPU is that of all servers. "+
			"Figures are medians of the rounds, and ratios have the lowest and the highest in brackets.",
		s.Window, plural.Of(s.Rounds, "round"), s.Callers, valueSize)}}, nil
}

func (s *study) connect(c *cluster.Cluster, protocol string) *server {
	return &server{cluster: c, client: s.ConnectRedis(runner.RedisOptions(c.Endpoints(protocol)[0], max(s.Callers, fillers)))}
}

// addRow measures a workload and a baseline workload in turn, and adds a table row that compares them. The baseline's
// columns are labelled with baseName.
func (s *study) addRow(ctx context.Context, table *result.Table, c call, l *runner.Load, baseName string, base *runner.Load) error {
	if err := s.Compare(ctx, l, base); err != nil {
		return err
	}
	runner.AddRow(table, runner.Text("call", c.name), l.Cell(runner.Rate), l.Cell(runner.P99), l.Cell(runner.CPU),
		base.Cell(runner.Rate.As(baseName+": per second")), base.Cell(runner.CPU.As(baseName+": CPU")), l.Ratio("CPU / "+baseName, runner.CPU, base))
	return nil
}
