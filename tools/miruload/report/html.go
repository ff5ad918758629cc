package report

import (
	_ "embed"
	"fmt"
	"html/template"
	"io"
	"slices"

	"github.com/jedib0t/go-pretty/v6/table"
	"gonum.org/v1/plot/vg"

	"github.com/miruvor/miruvor/internal/text/plural"
	"github.com/miruvor/miruvor/tools/miruload/result"
)

//go:embed page.html
var pageText string

// page holds the data for the HTML template of a report.
type page struct {
	Title    string
	Preamble []string
	Tables   []pageTable
	Charts   []drawing
	Method   []template.HTML
}

// drawing is a chart with its legend.
type drawing struct {
	Title string
	SVG   template.HTML
	Lines []legend
}

type legend struct {
	Name, Colour string
	Dashes       []vg.Length
}

type pageTable struct {
	Title, Intro string
	Header       table.Row
	Rows         []table.Row
	FirstNumber  int // the first column that holds numbers, counted from 0
}

// BenchHTML writes a benchmark's results as one HTML file.
func BenchHTML(out io.Writer, b *result.Bench) error {
	p := page{Title: title, Preamble: Preamble(b)}
	for _, s := range sections(b) {
		p.Tables = append(p.Tables, pageTable{s.title, s.intro, s.header, s.rows, s.firstNumber - 1})
	}
	for _, m := range method {
		p.Method = append(p.Method, markup(m))
	}
	return p.write(out, benchCharts(b))
}

// RunHTML writes one run as one HTML file.
func RunHTML(out io.Writer, r *result.Run) error {
	m := r.Machine
	p := page{
		Title: "Load on " + r.Load.Target,
		Preamble: []string{headline(r), fmt.Sprintf("Measured %s on %s, %s (Linux %s, %s), by miruload %s.",
			r.Started.Format("2006-01-02 15:04 UTC"), m.CPU, plural.Of(m.Cores, "core"), m.Kernel, m.Go, r.Version)},
	}
	p.Preamble = append(p.Preamble, remarks(r)...)
	for _, s := range []section{latencies(r), servers(r)} {
		if len(s.rows) > 0 {
			p.Tables = append(p.Tables, pageTable{s.title, s.intro, s.header, s.rows, s.firstNumber - 1})
		}
	}
	return p.write(out, runCharts(r))
}

func (p page) write(out io.Writer, charts []chart) error {
	for _, c := range charts {
		c.lines = slices.DeleteFunc(c.lines, func(l line) bool { return len(l.points) == 0 })
		if len(c.lines) == 0 {
			continue
		}
		svg, err := c.svg()
		if err != nil {
			return err
		}
		f := drawing{Title: c.title, SVG: svg}
		for i, l := range c.lines {
			of := colour(i)
			f.Lines = append(f.Lines, legend{l.name, fmt.Sprintf("#%02x%02x%02x", of.R, of.G, of.B), dashes(i)})
		}
		p.Charts = append(p.Charts, f)
	}
	t, err := template.New("page").Parse(pageText)
	if err != nil {
		return err
	}
	return t.Execute(out, p)
}

const (
	milliseconds = "milliseconds"
	seconds      = "seconds"
)

func runCharts(r *result.Run) []chart {
	return []chart{
		{title: "Latency by percentile", y: milliseconds, logY: true, tail: true, lines: []line{percentileLine(r.Load.Mix, r)}},
		{title: "Latency over time", x: seconds, y: milliseconds, logY: true, lines: []line{
			latencyLine("p50", r, func(i result.Interval) int64 { return i.P50 }),
			latencyLine("p99", r, func(i result.Interval) int64 { return i.P99 }),
			latencyLine("max", r, func(i result.Interval) int64 { return i.Max }),
		}},
		{title: "Throughput over time", x: seconds, y: "operations per second", lines: []line{
			throughputLine(r),
		}},
	}
}

// benchCharts returns two charts per workload: latency by percentile, and p99 over time. Each system is one line in a
// chart. A system is measured several times, and its line shows the measurement with the median throughput.
func benchCharts(b *result.Bench) []chart {
	type load struct {
		work    string
		callers int
	}
	var loads []load
	for _, c := range b.Cells {
		if l := (load{c.Work, c.Callers}); !slices.Contains(loads, l) {
			loads = append(loads, l)
		}
	}
	var all []chart
	for _, l := range loads {
		name := fmt.Sprintf("%s, %s: ", l.work, plural.Of(l.callers, "caller"))
		tail := chart{title: name + "latency by percentile", y: milliseconds, logY: true, tail: true}
		time := chart{title: name + "p99 over time", x: seconds, y: milliseconds, logY: true}
		for _, c := range b.Cells {
			if c.Work != l.work || c.Callers != l.callers || len(c.Rounds) == 0 {
				continue
			}
			r := middle(c)
			tail.lines = append(tail.lines, percentileLine(c.System, r))
			time.lines = append(time.lines, latencyLine(c.System, r, func(i result.Interval) int64 { return i.P99 }))
		}
		all = append(all, tail, time)
	}
	return all
}

// middle returns the measurement with the median throughput among the repetitions of a load.
func middle(c *result.Cell) *result.Run {
	rounds := slices.Clone(c.Rounds)
	slices.SortFunc(rounds, func(a, b *result.Run) int { return int(a.OpsPerSecond - b.OpsPerSecond) })
	return rounds[len(rounds)/2]
}
