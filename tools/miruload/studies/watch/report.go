package watch

import (
	"fmt"

	"github.com/miruvor/miruvor/internal/text/plural"
	"github.com/miruvor/miruvor/tools/miruload/report"
	"github.com/miruvor/miruvor/tools/miruload/result"
	"github.com/miruvor/miruvor/tools/miruload/runner"
)

type column = runner.Column[measurement]

func (s *study) columns() []column {
	size := func(x float64) string { return report.Bytes(int64(x)) }
	growth := func(m measurement) float64 { return float64(m.watched.RSSBytes-m.alone.RSSBytes) / float64(s.Watchers) }
	return []column{
		{Title: "CPU per event", Of: eventMicros, Format: runner.FormatCPU},
		{Title: "without the puts", Of: watchMicros, Format: runner.FormatCPU},
		{Title: "delay p50", Of: func(m measurement) float64 { return float64(m.delay.P50) }, Format: runner.FormatLatency},
		{Title: "delay p99", Of: func(m measurement) float64 { return float64(m.delay.P99) }, Format: runner.FormatLatency},
		{Title: "memory", Of: func(m measurement) float64 { return float64(m.watched.RSSBytes) }, Format: size},
		{Title: "growth per watcher", Of: growth, Format: size},
	}
}

// eventMicros returns the CPU time per watch event in microseconds, summed over all servers.
func eventMicros(m measurement) float64 {
	return float64(m.watched.CPU.Microseconds()) / float64(m.events)
}

// watchMicros returns the CPU time that one watch event costs, in microseconds. It excludes the cost of the puts
// themselves, which was measured without watchers.
func watchMicros(m measurement) float64 {
	puts := float64(m.alone.CPU.Microseconds()) * float64(m.watched.puts) / float64(m.alone.puts)
	return (float64(m.watched.CPU.Microseconds()) - puts) / float64(m.events)
}

func (s *study) report(cells map[cell][]measurement) *result.Study {
	figures := result.Table{Title: "Watchers", Numbers: 2}
	ratios := result.Table{Title: "Miruvor as a multiple of etcd", Intro: "The median of the rounds, with the lowest and the highest.", Numbers: 2}
	for _, sc := range s.scenarios() {
		for _, sys := range s.systems() {
			rounds := cells[cell{sc.name, sys.name}]
			follow, name := runner.Text("watchers follow", sc.name), runner.Text("system", sys.name)
			medians := []runner.Cell{follow, name, runner.Text("events", report.Count(float64(rounds[0].events)))}
			multiples := []runner.Cell{follow, name}
			for _, col := range s.columns() {
				medians = append(medians, col.Cell(rounds))
				multiples = append(multiples, compare(col, rounds, cells[cell{sc.name, "etcd"}]))
			}
			runner.AddRow(&figures, medians...)
			if sys.target == "miruvor" {
				runner.AddRow(&ratios, multiples...)
			}
		}
	}
	all := &result.Study{Title: "Watches", Tables: []result.Table{figures}, Intro: []string{
		fmt.Sprintf("%s watchers on %s, all at one router or at etcd's leader. With a key each, there are %s puts of %d B per second. "+
			"With one prefix of %d keys there are %s, and every watcher gets each. Both systems have three replicas; etcd syncs each write. "+
			"The figures are medians of %s of %v. Every event arrived once, and each key's in order.",
			report.Count(float64(s.Watchers)), plural.Of(min(s.Connections, s.Watchers), "connection"), report.Count(float64(s.Rate)), valueBytes,
			prefixKeys, report.Count(float64(s.PrefixRate)), plural.Of(s.Rounds, "round"), s.Window),
		"An event is one change at one watcher. CPU and memory are those of all servers. \"Without the puts\" subtracts what the same puts " +
			"cost before the watchers came. The delay runs from the start of the put to the watcher, and includes the client's share of the machine.",
	}}
	if s.Etcd != "" {
		all.Tables = append(all.Tables, ratios)
	}
	return all
}

// compare divides Miruvor's result by the other system's for each repetition, and returns the median and the range.
// It skips a repetition if either result is zero or negative. Noise can cause that, because some results are the
// difference of two measurements.
func compare(col column, ours, theirs []measurement) runner.Cell {
	var values []float64
	for i, m := range theirs {
		if col.Of(m) > 0 && col.Of(ours[i]) > 0 {
			values = append(values, col.Of(ours[i])/col.Of(m))
		}
	}
	s := result.SpreadOf(values)
	return runner.Text(col.Title, fmt.Sprintf("%s (%s to %s)", report.Figure(s.Median), report.Figure(s.Min), report.Figure(s.Max)))
}
