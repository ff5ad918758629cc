// Package durability measures the cost of the three modes of durability. It uses three environments: plain
// loopback, TLS, and the simulated latencies of three availability zones (run.go).
//
// In each environment, every mode gets its own cluster (mode.go). The clusters are measured one
// after another, and this is repeated several times. Results are compared only within one repetition.
package durability

import (
	"context"
	"fmt"
	"time"

	"github.com/miruvor/miruvor/internal/text/plural"
	"github.com/miruvor/miruvor/tools/internal/delay"
	"github.com/miruvor/miruvor/tools/miruload/cluster"
	"github.com/miruvor/miruvor/tools/miruload/report"
	"github.com/miruvor/miruvor/tools/miruload/result"
	"github.com/miruvor/miruvor/tools/miruload/runner"
)

// Study declares the command `miruload durability`.
func Study(r *runner.Runner) runner.Study {
	s := &study{Runner: r}
	return runner.Study{
		Name:  "durability",
		Short: "Compare the cost of the three modes of durability: default, fast and disk",
		Long: `Measures puts, and gets beside writers of other keys, in each mode of durability:
on loopback, with TLS, and as in three zones of a cloud. There a round trip to a
store takes 1 ms longer and a sync 2 ms, which needs strace. The directory for
temporary files (TMPDIR) must be on a disk.`,
		Flags: func(f *runner.Flags) {
			runner.Numbers(f, &s.Callers, "callers", []int{1, 64, 256}, "measure puts with each of these `numbers` of callers")
			runner.Number(f, &s.Keys, "keys", 100_000, "keys that the puts choose from")
			runner.Number(f, &s.Window, "window", 3*time.Second, "time of each measurement")
			runner.Number(f, &s.Rounds, "rounds", 3, "measurements of each load")
			f.StringVar(&s.Before, "before", "", "also measure the default mode of the binaries in this `directory`, such as those of the last release")
		},
		Run: s.introduce,
		Tables: []runner.Table{
			{Name: "loopback", Measure: s.loopback},
			{Name: "tls", Measure: s.withTLS},
			{Name: "zones", Measure: s.zones},
		},
	}
}

type study struct {
	*runner.Runner
	Callers []int
	Keys    int
	Before  string
}

// zoneDelays are typical latencies for a cluster in three zones of one cloud region, with network-attached disks.
var zoneDelays = cluster.Delays{RoundTrip: time.Millisecond, Sync: 2 * time.Millisecond}

func (s *study) introduce(context.Context) (*result.Study, error) {
	return &result.Study{Title: "The cost of durability", Intro: []string{fmt.Sprintf(
		"Three stores with %d shards share the disk of TMPDIR. Callers of one Go client write %s keys with values of %d bytes, and read other keys. "+
			"The modes take turns of %v, for %s. CPU is that of all servers for one call. "+
			"Figures are medians of the rounds. Ratios divide by the default mode, and have the lowest and the highest in brackets.",
		runner.Shards, report.Count(float64(s.Keys)), valueBytes, s.Window, plural.Of(s.Rounds, "round"))}}, nil
}

func (s *study) loopback(ctx context.Context) (result.Table, error) {
	return s.compare(ctx, "On loopback", s.modes(cluster.Layout{}))
}

func (s *study) withTLS(ctx context.Context) (result.Table, error) {
	plain := &mode{name: "default, without TLS"}
	return s.compare(ctx, "With mutual TLS on every connection", append(s.modes(cluster.Layout{TLS: true}), plain))
}

func (s *study) zones(ctx context.Context) (result.Table, error) {
	const title = "As in three zones"
	if err := delay.CheckTracer(ctx); err != nil {
		note := fmt.Sprintf("The table zones is skipped, because %v.", err)
		s.Say("%s", note)
		return result.Table{Title: title, Intro: note}, nil
	}
	modes := s.modes(cluster.Layout{Delays: zoneDelays})
	table, err := s.compare(ctx, title, modes)
	if err != nil {
		return table, err
	}
	table.Intro, err = describeDelays(modes[0].cluster)
	return table, err
}

// The benchmark adds artificial delays to the stores' network traffic and disk syncs. describeDelays returns a
// paragraph about them for the report. The paragraph gives both the configured and the measured delays.
func describeDelays(on *cluster.Cluster) (string, error) {
	roundTrip, err := delay.MeasureRoundTrip(zoneDelays.RoundTrip)
	if err != nil {
		return "", err
	}
	sync, err := on.MedianSync()
	return fmt.Sprintf("A proxy adds %v to each round trip to a store, also from the router, and a store's syncs take %v longer. "+
		"At the median, an echo through such a proxy took %s without load, and a sync %s.",
		zoneDelays.RoundTrip, zoneDelays.Sync, report.Micros(roundTrip.Microseconds()), report.Micros(sync.Microseconds())), err
}

// compare starts one cluster for each mode, and measures every workload on every cluster. The returned table compares
// each mode with modes[0].
func (s *study) compare(ctx context.Context, title string, modes []*mode) (result.Table, error) {
	table := result.Table{Title: title, Numbers: 2}
	for _, m := range modes {
		s.Say("%s: starting %s", title, m.name)
		if err := m.start(ctx, s); err != nil {
			return table, fmt.Errorf("%s: %w", m.name, err)
		}
	}
	for _, w := range s.works() {
		var loads []*runner.Load
		for _, m := range modes {
			loads = append(loads, m.load(w))
		}
		if err := s.Compare(ctx, loads...); err != nil {
			return table, err
		}
		for i, l := range loads {
			cpu, cpuRatio := l.Cell(runner.CPU), l.Ratio("ratio of CPU", runner.CPU, loads[0])
			// If gets were measured while other clients wrote, show no CPU time, because the writes cause most of it.
			if l.Beside != nil {
				cpu.Text, cpuRatio.Text = "-", "-"
			}
			runner.AddRow(&table, runner.Text("work", w.name), runner.Text("mode", modes[i].name),
				l.Cell(runner.Rate), l.Cell(runner.P50), l.Cell(runner.P99), cpu, cpuRatio, l.Ratio("ratio of p50", runner.P50, loads[0]))
		}
	}
	return table, nil
}
