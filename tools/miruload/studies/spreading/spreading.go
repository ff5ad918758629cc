// Package spreading measures what `miructl namespace spread` costs a mixed BullMQ queue.
package spreading

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"time"

	"github.com/miruvor/miruvor/internal/text/plural"
	"github.com/miruvor/miruvor/tools/internal/bullmq"
	"github.com/miruvor/miruvor/tools/internal/scrape"
	"github.com/miruvor/miruvor/tools/miruload/cluster"
	"github.com/miruvor/miruvor/tools/miruload/report"
	"github.com/miruvor/miruvor/tools/miruload/result"
	"github.com/miruvor/miruvor/tools/miruload/runner"
)

const (
	namespace   = "jobs"
	concurrency = 32
	// warmUpJobs fill the queue's retention, and teach the router the scripts.
	warmUpJobs = 300
	// patience bounds the end of a measurement, because BullMQ may retry a failing command forever.
	patience = 2 * time.Minute
)

// Study declares the command `miruload spreading`.
func Study(r *runner.Runner) runner.Study {
	s := &study{Runner: r}
	return runner.Study{
		Name:  "spreading",
		Short: "Measure a mixed BullMQ queue before and after its namespace is spread",
		Long: `Starts a cluster, runs a BullMQ queue in a namespace of one shard, spreads the
namespace, and runs the queue again. Does that on loopback, and with a delay on
the network. Fails if a job fails, is lost or runs twice. BullMQ needs Node.js,
and is fetched with npm.`,
		Flags: func(f *runner.Flags) {
			f.StringVar(&s.queue, "queue", "mixed", "`name` of the queue; one in braces gives its keys a common tag")
			runner.Number(f, &s.roundTrip, "round-trip", time.Millisecond, "delay of each round trip to a store, in the table \"delayed\"")
			runner.Number(f, &s.Window, "window", 4*time.Second, "time of each measurement")
			runner.Number(f, &s.Rounds, "rounds", 3, "measurements before the spreading, and after it")
		},
		Run: s.setUp,
		Tables: []runner.Table{
			{Name: "loopback", Measure: func(ctx context.Context) (result.Table, error) { return s.measure(ctx, "On loopback", 0) }},
			{Name: "delayed", Measure: func(ctx context.Context) (result.Table, error) {
				return s.measure(ctx, fmt.Sprintf("With %v more for each round trip to a store", s.roundTrip), s.roundTrip)
			}},
		},
	}
}

type study struct {
	*runner.Runner
	queue     string
	roundTrip time.Duration
	programs  bullmq.Programs
}

func (s *study) setUp(ctx context.Context) (*result.Study, error) {
	dir, err := os.MkdirTemp("", "miruload-bullmq-")
	if err != nil {
		return nil, err
	}
	s.Defer(func() { _ = os.RemoveAll(dir) })
	if s.programs, err = bullmq.Install(ctx, dir); err != nil {
		return nil, err
	}
	return &result.Study{Title: "A mixed queue, before and after a spreading", Intro: []string{fmt.Sprintf(
		"Three stores with %d shards. Eight producers add jobs to the queue %q. Of ten additions, one is delayed, one is retried, and one has two children. "+
			"One worker with a concurrency of %d keeps the last 100 jobs. CPU is that of all servers. A message from the router to a store is one round trip, "+
			"and holds one request or more. Figures are medians of %s of %v.",
		runner.Shards, s.queue, concurrency, plural.Of(s.Rounds, "round"), s.Window)}}, nil
}

func (s *study) measure(ctx context.Context, title string, roundTrip time.Duration) (result.Table, error) {
	table := result.Table{Title: title, Numbers: 1}
	c, err := s.StartSmall(ctx, cluster.Layout{Namespace: namespace, Delays: cluster.Delays{RoundTrip: roundTrip}})
	if err != nil {
		return table, err
	}
	router, err := c.AddRouter(ctx, s.BinDir, "--redis-namespace="+namespace)
	if err != nil {
		return table, err
	}
	before := &stage{study: s, router: router, load: runner.Load{Name: "one shard", Cluster: c}}
	after := &stage{study: s, router: router, load: runner.Load{Name: "spread", Cluster: c}}
	if err := before.measure(ctx); err != nil {
		return table, err
	}
	spread := exec.CommandContext(ctx, filepath.Join(s.BinDir, "miructl"), "--endpoints="+router.GRPC, "namespace", "spread", namespace, "--yes")
	if out, err := spread.CombinedOutput(); err != nil {
		return table, fmt.Errorf("spread the namespace: %w\n%s", err, out)
	}
	if err := after.measure(ctx); err != nil {
		return table, err
	}
	for _, at := range []*stage{before, after} {
		l := &at.load
		runner.AddRow(&table, runner.Text("namespace", l.Name), l.Cell(runner.Rate.As("jobs per second")), l.Ratio("rate / one shard", runner.Rate, &before.load),
			l.Cell(runner.CPU.As("CPU per job")), roundTrips.Cell(at.traffic), requests.Cell(at.traffic))
	}
	return table, nil
}

// stage holds the measurements before or after the spreading.
type stage struct {
	*study
	router  cluster.Router
	load    runner.Load
	traffic []traffic // for each job, in each round
}

// traffic counts what a router has sent to stores.
type traffic struct{ messages, requests float64 }

var (
	roundTrips = runner.Column[traffic]{Title: "round trips per job", Of: func(t traffic) float64 { return t.messages }, Format: report.Figure}
	requests   = runner.Column[traffic]{Title: "requests per job", Of: func(t traffic) float64 { return t.requests }, Format: report.Figure}
)

func (s *stage) measure(ctx context.Context) error {
	if _, err := s.run(ctx, warmUpJobs); err != nil {
		return fmt.Errorf("%v: %w", &s.load, err)
	}
	return runner.Rounds(s.Runner, []*runner.Load{&s.load}, func(l *runner.Load) error {
		before, err := s.readTraffic(ctx)
		if err != nil {
			return err
		}
		if err := l.Record(func() (runner.Sample, error) { return s.run(ctx, 0) }); err != nil {
			return err
		}
		after, err := s.readTraffic(ctx)
		jobs := float64(max(1, l.Samples[len(l.Samples)-1].Calls))
		s.traffic = append(s.traffic, traffic{(after.messages - before.messages) / jobs, (after.requests - before.requests) / jobs})
		return err
	})
}

// run adds and processes a number of jobs, or with zero as many as fit into the window.
func (s *stage) run(ctx context.Context, jobs int) (runner.Sample, error) {
	ctx, cancel := context.WithTimeout(ctx, s.Window+patience)
	defer cancel()
	window, stop := context.WithTimeout(ctx, s.Window)
	defer stop()
	ledger := bullmq.NewLedger(s.queue)
	load := bullmq.Load{Mixed: true, Mode: bullmq.AddAndWork, Addrs: []string{s.router.Redis}, Jobs: jobs, Stop: window.Done(), Concurrency: concurrency}
	took, err := s.programs.Run(ctx, load, ledger)
	if err != nil {
		return runner.Sample{}, err
	}
	return runner.Sample{Calls: ledger.Ran(), Took: took}, ledger.CheckEachRanOnce()
}

func (s *stage) readTraffic(ctx context.Context) (traffic, error) {
	page, err := scrape.Read(ctx, s.router.Metrics)
	if err != nil {
		return traffic{}, err
	}
	const name = "miruvor_router_batch_requests"
	sizes := page[name].GetMetric()
	if len(sizes) == 0 {
		return traffic{}, fmt.Errorf("the router has no metric %s", name)
	}
	return traffic{float64(sizes[0].GetHistogram().GetSampleCount()), sizes[0].GetHistogram().GetSampleSum()}, nil
}
