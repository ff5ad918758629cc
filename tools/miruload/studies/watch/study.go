package watch

import (
	"fmt"

	"github.com/miruvor/miruvor/internal/text/plural"
	"github.com/miruvor/miruvor/tools/miruload/report"
	"github.com/miruvor/miruvor/tools/miruload/result"
)

// column is one figure of a measurement.
type column struct {
	title  string
	of     func(measurement) float64
	format func(float64) string
}

func columns(c Config) []column {
	micros := func(x float64) string { return report.Figure(x) + " us" }
	delay := func(x float64) string { return report.Micros(int64(x)) }
	size := func(x float64) string { return report.Bytes(int64(x)) }
	return []column{
		{"CPU per event", func(m measurement) float64 { return float64(m.watched.CPU.Microseconds()) / float64(m.events) }, micros},
		{"without the puts", watchMicros, micros},
		{"delay p50", func(m measurement) float64 { return float64(m.delay.P50) }, delay},
		{"delay p99", func(m measurement) float64 { return float64(m.delay.P99) }, delay},
		{"memory", func(m measurement) float64 { return float64(m.watched.RSSBytes) }, size},
		{"growth per watcher", func(m measurement) float64 { return float64(m.watched.RSSBytes-m.alone.RSSBytes) / float64(c.Watchers) }, size},
	}
}

// watchMicros is the CPU time per event beyond what the same puts cost without watchers.
func watchMicros(m measurement) float64 {
	puts := float64(m.alone.CPU.Microseconds()) * float64(m.watched.puts) / float64(m.alone.puts)
	return (float64(m.watched.CPU.Microseconds()) - puts) / float64(m.events)
}

func study(c Config, cells map[cell][]measurement) *result.Study {
	figures := result.Table{Title: "Watchers", Header: []string{"watchers follow", "system", "events"}, Numbers: 2}
	ratios := result.Table{
		Title: "Miruvor as a multiple of etcd", Intro: "The median of the rounds, with the lowest and the highest.",
		Header: []string{"watchers follow", "system"}, Numbers: 2,
	}
	for _, col := range columns(c) {
		figures.Header = append(figures.Header, col.title)
		ratios.Header = append(ratios.Header, col.title)
	}
	for _, sc := range c.scenarios() {
		for _, s := range c.systems() {
			figures.Rows = append(figures.Rows, append([]string{sc.name, s.name}, medians(c, cells[cell{sc.name, s.name}])...))
			if s.target == "miruvor" {
				ratios.Rows = append(ratios.Rows, append([]string{sc.name, s.name}, compare(c, cells[cell{sc.name, s.name}], cells[cell{sc.name, "etcd"}])...))
			}
		}
	}
	s := &result.Study{Title: "Watches", Tables: []result.Table{figures}, Intro: []string{
		fmt.Sprintf("%s watchers on %s, all at one router or at etcd's leader. With a key each, there are %s puts of %d B per second. "+
			"With one prefix of %d keys there are %s, and every watcher gets each. Both systems have three replicas; etcd syncs each write. "+
			"The figures are medians of %s of %v. Every event arrived once, and each key's in order.",
			report.Count(float64(c.Watchers)), plural.Of(min(c.Connections, c.Watchers), "connection"), report.Count(float64(c.Rate)), valueBytes,
			prefixKeys, report.Count(float64(c.PrefixRate)), plural.Of(c.Rounds, "round"), c.Window),
		"An event is one change at one watcher. CPU and memory are those of all servers. \"Without the puts\" subtracts what the same puts " +
			"cost before the watchers came. The delay runs from the start of the put to the watcher, and includes the client's share of the machine.",
	}}
	if c.Etcd != "" {
		s.Tables = append(s.Tables, ratios)
	}
	return s
}

func medians(c Config, rounds []measurement) []string {
	row := []string{report.Count(float64(rounds[0].events))}
	for _, col := range columns(c) {
		var values []float64
		for _, m := range rounds {
			values = append(values, col.of(m))
		}
		row = append(row, col.format(result.SpreadOf(values).Median))
	}
	return row
}

// compare divides round by round. It leaves out a round in which noise has made a figure negative.
func compare(c Config, ours, theirs []measurement) (row []string) {
	for _, col := range columns(c) {
		var values []float64
		for i, m := range theirs {
			if col.of(m) > 0 && col.of(ours[i]) > 0 {
				values = append(values, col.of(ours[i])/col.of(m))
			}
		}
		s := result.SpreadOf(values)
		row = append(row, fmt.Sprintf("%s (%s to %s)", report.Figure(s.Median), report.Figure(s.Min), report.Figure(s.Max)))
	}
	return row
}
