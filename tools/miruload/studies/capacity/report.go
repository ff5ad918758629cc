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

// The function "method" describes the measuring method for the report. The text says whether the processes had
// separate machines, shared one machine under cgroup limits, or had no limits.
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
	for _, name := range loadNames {
		if !s.Only.Has(name) {
			continue
		}
		all.Tables = append(all.Tables, s.table(name))
		for _, z := range s.sizes {
			chart.Add(name, float64(z.stores), runner.Rate.Median(z.samples[name].Samples))
		}
	}
	if s.Only.Has(restoreLoad) {
		all.Tables = append(all.Tables, s.terabyteTable())
	}
	if s.unlimited == nil {
		all.Charts = append(all.Charts, chart)
	}
	return all
}

func (s *study) table(name string) result.Table {
	title := "Capacity for " + name
	table := result.Table{Title: title}
	first := s.sizes[0].samples[name]
	for _, z := range s.sizes {
		l := z.samples[name]
		gain := l.Ratio("gain", runner.Rate, first)
		switch {
		case s.unlimited != nil:
			gain.Text = "-"
		case !s.Layout.Remote() && busiestCores.Median(l.Samples) < saturated*s.coresPerProcess():
			gain.Text += " *"
			table.Title = title + " (*: no process used up its share, so the machine was busy or the callers too few)"
		}
		p99 := l.Cell(runner.P99)
		if name == restoreLoad {
			p99.Text = "-"
		}
		runner.AddRow(&table, runner.Text("stores", fmt.Sprint(z.stores)), runner.Text("routers", fmt.Sprint(s.routers(z.stores))),
			l.Cell(runner.Rate), p99, l.Cell(runner.CPU.As("CPU of all")), gain,
			l.Cell(busiestCPU("kvnode").As("busiest store")), l.Cell(busiestCPU("router").As("busiest router")), first.Ratio("bound", busiestCPU(""), l),
			l.Cell(busiestCores), runner.Text("cores: load", report.Figure(z.clientCores[name])))
	}
	return table
}

// busiestCores is the table column that shows how many cores the busiest process has used on average.
var busiestCores = runner.Column[runner.Sample]{
	Title: "cores: busiest", Format: report.Figure,
	Of: func(t runner.Sample) float64 { return busiest(t, "").Seconds() / t.Took.Seconds() },
}

// busiestCPU returns a table column about the busiest process of the given kind, such as the busiest router. The
// column shows that process's CPU time, divided by the number of operations in the whole cluster.
func busiestCPU(kind string) runner.Column[runner.Sample] {
	return runner.Column[runner.Sample]{
		Format: runner.FormatCPU,
		Of: func(t runner.Sample) float64 {
			return float64(busiest(t, kind).Microseconds()) / float64(max(1, t.Calls))
		},
	}
}

// busiest returns the largest CPU time among the processes of a kind, such as "router". An empty kind selects all
// processes.
func busiest(t runner.Sample, kind string) (most time.Duration) {
	for _, p := range t.ByProcess {
		if kind == "" || p.Kind == kind {
			most = max(most, p.CPU)
		}
	}
	return most
}
