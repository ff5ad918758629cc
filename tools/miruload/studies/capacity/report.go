package capacity

import (
	"fmt"
	"strings"
	"time"

	"github.com/miruvor/miruvor/internal/text/plural"
	"github.com/miruvor/miruvor/tools/miruload/report"
	"github.com/miruvor/miruvor/tools/miruload/result"
	"github.com/miruvor/miruvor/tools/miruload/runner"
)

// method says what limits the processes.
func (s *study) method() string {
	switch {
	case s.Layout.Remote():
		return "Each store has a machine of its own."
	case s.unlimited != nil:
		return fmt.Sprintf("All processes share this machine without limits (%v). So the rates do not show capacity, and only the bound counts.", s.unlimited)
	}
	return fmt.Sprintf("A cgroup holds each process to %.1f %% of a core, which also sets the latency.", 100*s.coresPerProcess())
}

func (s *study) report() *result.Study {
	all := &result.Study{Title: "Capacity by stores", Intro: []string{
		s.method(),
		fmt.Sprintf("For each store there are %s, %s keys with values of %d bytes, and %s of one Go client. "+
			"Transfers have 1/%d of the callers; each compares and replaces two keys in two shards. Each load runs for %v, in %s. "+
			"Figures are medians of the rounds, and ratios have the lowest and the highest in brackets.",
			plural.Of(s.ShardsPerStore, "shard"), report.Count(float64(s.KeysPerStore)), valueBytes, plural.Of(s.CallersPerStore, "caller"),
			callersPerTransfer, s.Window, plural.Of(s.Rounds, "round")),
		"CPU is per operation. The bound is the gain if the CPU of the busiest process were the only limit. " +
			"The last columns give the cores that this process and the load generator used.",
	}}
	if len(s.machines) > 0 {
		all.Intro = append(all.Intro, "Machines: "+strings.Join(s.machines, ", ")+".")
	}
	chart := result.Chart{Title: "Operations per second", X: "stores", Y: "per second"}
	for _, name := range Loads {
		if !s.Only.Has(name) {
			continue
		}
		all.Tables = append(all.Tables, s.table(name))
		for _, z := range s.sizes {
			chart.Add(name, float64(z.stores), z.samples[name].Median(runner.Sample.PerSecond))
		}
	}
	if s.unlimited == nil {
		all.Charts = append(all.Charts, chart)
	}
	return all
}

func (s *study) table(name string) result.Table {
	title := "Capacity for " + name
	table := result.Table{Title: title, Header: []string{
		"stores", "routers", "per second", "p99", "CPU of all", "gain", "busiest store", "busiest router", "bound", "cores: busiest", "cores: load",
	}}
	first := s.sizes[0].samples[name]
	for _, z := range s.sizes {
		l := z.samples[name]
		gain := l.Ratio(first, runner.Sample.PerSecond)
		cores := l.Median(func(t runner.Sample) float64 { return busiest(t, "").Seconds() / t.Took.Seconds() })
		switch {
		case s.unlimited != nil:
			gain = "-"
		case !s.Layout.Remote() && cores < saturated*s.coresPerProcess():
			gain += " *"
			table.Title = title + " (*: no process used up its share, so the machine was busy or the callers too few)"
		}
		cost := func(kind string) string {
			return report.Figure(l.Median(func(t runner.Sample) float64 { return busiestMicros(t, kind) })) + " us"
		}
		row := append([]string{fmt.Sprint(z.stores), fmt.Sprint(s.routers(z.stores))}, l.Cells()...)
		table.Rows = append(table.Rows, append(row, gain, cost("kvnode"), cost("router"),
			first.Ratio(l, func(t runner.Sample) float64 { return busiestMicros(t, "") }),
			report.Figure(cores), report.Figure(z.clientCores[name])))
	}
	return table
}

// busiestMicros is the CPU time per operation of the busiest process.
func busiestMicros(t runner.Sample, kind string) float64 {
	return float64(busiest(t, kind).Microseconds()) / float64(max(1, t.Calls))
}

// busiest returns the most CPU time that one process of a kind has used. An empty kind stands for all.
func busiest(t runner.Sample, kind string) (most time.Duration) {
	for _, p := range t.ByProcess {
		if kind == "" || p.Kind == kind {
			most = max(most, p.CPU)
		}
	}
	return most
}
