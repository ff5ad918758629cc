// Package moves measures what it costs to move a replica, and how much a move or a catch-up slows clients.
package moves

import (
	"context"
	"fmt"
	"time"

	"github.com/miruvor/miruvor/tools/miruload/report"
	"github.com/miruvor/miruvor/tools/miruload/result"
	"github.com/miruvor/miruvor/tools/miruload/runner"
)

// Study declares the command `miruload moves`.
func Study(r *runner.Runner) runner.Study {
	s := &study{Runner: r}
	return runner.Study{
		Name:  "moves",
		Short: "Measure the CPU per GB of a move, and puts during a move or a catch-up",
		Long: `Fills one shard on three of four stores, and moves a follower back and forth.
TMPDIR needs five times the data, for each size of values and each build.`,
		Flags: func(f *runner.Flags) {
			runner.Number(f, &s.shardBytes, "shard-bytes", 300_000_000, "`bytes` of the shard's keys and values").AtLeast(1e6)
			runner.Numbers(f, &s.valueSizes, "value-sizes", []int{100, 4096}, "`bytes` of a value").AtMost(batchBytes / 2)
			runner.Number(f, &s.rate, "rate", 1000, "puts per second")
			runner.Number(f, &r.Rounds, "rounds", 3, "measurements of each row")
			runner.Number(f, &r.Window, "window", 5*time.Second, "how long undisturbed puts are measured").AtLeast(time.Second)
			f.StringVar(&s.baseline, "baseline", "", "`directory` of another build's binaries, which is measured in turn")
		},
		Run: s.start,
		Tables: []runner.Table{
			s.table("cpu", "A move without clients", (*subject).costOfMove, cpuPerGB, took),
			s.table("move", "A move beside puts", (*subject).putsDuringMove, p99Before, p99During, p99Ratio, took),
			s.table("catch-up", "A store returns beside puts", (*subject).putsDuringCatchUp, p99Before, p99During, p99Ratio, took),
		},
	}
}

type study struct {
	*runner.Runner
	shardBytes, rate int
	valueSizes       []int
	baseline         string
	subjects         []*subject
}

// sample is the result of one move or catch-up.
type sample struct {
	took                       time.Duration
	cpuSecondsPerGB            float64
	beforeMicros, duringMicros float64 // the p99 of puts
}

type column = runner.Column[sample]

var (
	took      = column{Title: "took", Of: func(s sample) float64 { return float64(s.took.Microseconds()) }, Format: runner.FormatLatency}
	cpuPerGB  = column{Title: "CPU seconds per GB", Of: func(s sample) float64 { return s.cpuSecondsPerGB }, Format: report.Figure}
	p99Before = column{Title: "p99 before", Of: func(s sample) float64 { return s.beforeMicros }, Format: runner.FormatLatency}
	p99During = column{Title: "p99 meanwhile", Of: func(s sample) float64 { return s.duringMicros }, Format: runner.FormatLatency}
	p99Ratio  = column{Title: "ratio", Of: func(s sample) float64 { return s.duringMicros / s.beforeMicros }, Format: report.Figure}
)

func (s *study) start(ctx context.Context) (*result.Study, error) {
	for _, size := range s.valueSizes {
		if s.baseline != "" {
			s.subjects = append(s.subjects, &subject{study: s, build: "baseline", binDir: s.baseline, valueBytes: size})
		}
		s.subjects = append(s.subjects, &subject{study: s, build: "this build", binDir: s.BinDir, valueBytes: size})
	}
	for _, sub := range s.subjects {
		s.Say("filling: %v", sub)
		if err := sub.start(ctx); err != nil {
			return nil, fmt.Errorf("%v: %w", sub, err)
		}
	}
	return &result.Study{Title: "Moves", Intro: []string{fmt.Sprintf(
		"One shard has %d MB of keys and random values. CPU is that of the sender and the receiver. Clients send %d small puts per second. "+
			"A store that returns has missed overwrites of 1/%d of the keys. Figures are medians.", s.shardBytes/1e6, s.rate, missedDivisor,
	)}}, nil
}

func (s *study) table(name, title string, measure func(*subject, context.Context) (sample, error), columns ...column) runner.Table {
	return runner.Table{Name: name, Measure: func(ctx context.Context) (result.Table, error) {
		table, samples := result.Table{Title: title, Numbers: 1}, map[*subject][]sample{}
		if err := runner.Rounds(s.Runner, s.subjects, func(sub *subject) error {
			if err := s.awaitIdle(ctx); err != nil {
				return err
			}
			got, err := measure(sub, ctx)
			samples[sub] = append(samples[sub], got)
			return err
		}); err != nil {
			return table, err
		}
		for _, sub := range s.subjects {
			cells := []runner.Cell{runner.Text("cluster", sub.String())}
			for _, c := range columns {
				cells = append(cells, c.Cell(samples[sub]))
			}
			runner.AddRow(&table, cells...)
		}
		return table, nil
	}}
}

// awaitIdle waits until earlier moves and their compactions have ended. On a slow machine stores never look idle, so it
// gives compactions only a second for each megabyte.
func (s *study) awaitIdle(ctx context.Context) error {
	const window, idleCPU = 500 * time.Millisecond, 50 * time.Millisecond
	giveUp := time.Now().Add(time.Duration(s.shardBytes/1e6) * time.Second)
	for _, sub := range s.subjects {
		if err := sub.cluster.Await(ctx, stepTimeout, func(ctx context.Context) error {
			if err := sub.readRoles(ctx); err != nil {
				return err
			}
			cpu, err := sub.cpuOf(func() error { return runner.Sleep(ctx, window) }, 1, 2, 3, 4)
			if cpu > idleCPU && time.Now().Before(giveUp) {
				return fmt.Errorf("stores without clients have used %v of CPU in %v", cpu, window)
			}
			return err
		}); err != nil {
			return err
		}
	}
	return nil
}
