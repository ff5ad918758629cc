package overview

import (
	"fmt"
	"io"
	"math"
	"slices"
	"strings"

	"github.com/miruvor/miruvor/internal/text/plural"
	"github.com/miruvor/miruvor/tools/miruload/report"
	"github.com/miruvor/miruvor/tools/miruload/result"
)

// Markdown writes the tables that compare Miruvor with etcd and Redis. Workloads that have not been measured are left
// out.
func Markdown(out io.Writer, b *result.Bench) error {
	parts := slices.Concat([]string{"# Miruvor beside etcd and Redis"}, report.Preamble(b), remarks(b), []string{
		"## Puts and gets", putsAndGets(b),
		"## YCSB", ycsbTable(b),
		fmt.Sprintf("With %d clients. Redis cannot run E, because it has no scan in key order. ", ycsbCallers) +
			"For each scan, etcd also counts all keys up to the end of the range.",
	})
	_, err := io.WriteString(out, strings.Join(parts, "\n\n")+"\n")
	return err
}

func putsAndGets(b *result.Bench) string {
	lines := []string{
		"| clients | system | puts/s | p50 ms | p99 ms | CPU us | gets/s | p50 ms | p99 ms | CPU us |",
		"|--:|---|--:|--:|--:|--:|--:|--:|--:|--:|",
	}
	for _, n := range callers {
		lines = append(lines, rows(b, fmt.Sprint(n), n, works...)...)
	}
	return strings.Join(lines, "\n")
}

func ycsbTable(b *result.Bench) string {
	lines := []string{"| workload | system | per second | p50 ms | p99 ms | CPU us |", "|---|---|--:|--:|--:|--:|"}
	for _, y := range ycsb {
		lines = append(lines, rows(b, y.label, ycsbCallers, y.mix)...)
	}
	return strings.Join(lines, "\n")
}

// The function "rows" returns one Markdown table row per measured system. Each workload takes four columns. The
// argument "heading" goes into the first cell of the first row.
func rows(b *result.Bench, heading string, callers int, works ...string) (lines []string) {
	for _, s := range systems {
		cells, measured := []string{heading, s.label}, false
		for _, work := range works {
			c, ok := b.Cell(s.name, work, callers)
			if !ok {
				cells = append(cells, "-", "-", "-", "-")
				continue
			}
			measured = true
			millis := func(m result.Metric) string { return rounded(c.Of(m).Median / 1e3) }
			cells = append(cells, withRange(c.Of(result.OpsPerSecond)), millis(result.P50), millis(result.P99), withRange(c.Of(result.CPUPerOp)))
		}
		if measured {
			lines = append(lines, "| "+strings.Join(cells, " | ")+" |")
			heading = ""
		}
	}
	return lines
}

// withRange formats the median of repeated measurements, followed by their range if they differ.
func withRange(s result.Spread) string {
	if s.Min == s.Max {
		return rounded(s.Median)
	}
	return fmt.Sprintf("%s (%s to %s)", rounded(s.Median), rounded(s.Min), rounded(s.Max))
}

// rounded formats a number with three significant digits and thousands separators.
func rounded(x float64) string {
	if x < 1000 {
		return report.Figure(x)
	}
	unit := math.Pow(10, math.Floor(math.Log10(x))-2)
	return report.Count(math.Round(x/unit) * unit)
}

// remarks returns notes for the report on how far the figures can be trusted.
func remarks(b *result.Bench) []string {
	var (
		rounds     []int
		deviations []float64
		failures   []string
		window     float64
	)
	for _, c := range b.Cells {
		rounds = append(rounds, len(c.Rounds))
		if len(c.Rounds) > 0 {
			window = c.Rounds[0].Seconds
		}
		if cpu := c.Of(result.CPUPerOp); len(c.Rounds) > 1 && cpu.Median > 0 {
			deviations = append(deviations, 100*max(cpu.Max-cpu.Median, cpu.Median-cpu.Min)/cpu.Median)
		}
		load := fmt.Sprintf("%s, %s, %s", c.System, c.Work, plural.Of(c.Callers, "client"))
		if n := c.Failures(); n > 0 {
			failures = append(failures, fmt.Sprintf("%s: %d failed.", load, n))
		}
		if n := c.Missing(); n > 0 {
			failures = append(failures, fmt.Sprintf("%s: %d found no key.", load, n))
		}
	}
	text := fmt.Sprintf("Figures are medians of rounds of %g s, with their range in brackets. "+
		"CPU is the time of all servers per operation. YCSB has its own distributions of keys.", window)
	if len(deviations) > 0 {
		d := result.SpreadOf(deviations)
		text += fmt.Sprintf(" A load's CPU differs from its median by up to %.0f %%, and typically by %.0f %%.", d.Max, d.Median)
	}
	if len(rounds) > 0 && slices.Min(rounds) < slices.Max(rounds) {
		text += fmt.Sprintf(" **Incomplete: loads have %d to %d rounds.**", slices.Min(rounds), slices.Max(rounds))
	}
	return append([]string{text}, failures...)
}
