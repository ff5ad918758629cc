package report

import (
	"fmt"
	"io"

	"github.com/jedib0t/go-pretty/v6/table"

	"github.com/miruvor/miruvor/internal/text/plural"
	"github.com/miruvor/miruvor/tools/miruload/result"
)

// Compare prints the differences between two benchmark results. It covers the workloads that were measured in both,
// and returns their number.
func Compare(out io.Writer, from, to *result.Bench) (compared int) {
	for _, warning := range caveats(from, to) {
		fmt.Fprintln(out, warning)
	}
	s := section{
		header:      table.Row{"system", "work", "callers", "server CPU us/op", "", "ops/s", "", "p50 ms", "", "p99 ms", ""},
		firstNumber: 3,
	}
	for _, before := range from.Cells {
		after, ok := to.Cell(before.System, before.Work, before.Callers)
		if !ok || len(before.Rounds) == 0 {
			continue
		}
		compared++
		row := table.Row{before.System, before.Work, before.Callers}
		row = append(row, change(before, after, result.CPUPerOp, 1, figure)...)
		row = append(row, change(before, after, result.OpsPerSecond, 1, count)...)
		row = append(row, change(before, after, result.P50, 1e3, figure)...)
		row = append(row, change(before, after, result.P99, 1e3, figure)...)
		s.rows = append(s.rows, row)
	}
	if compared > 0 {
		fmt.Fprintln(out, s.table().Render())
	}
	return compared
}

// The function "change" shows how the median of a metric differs between two benchmark runs. It returns two table
// cells, such as "200 -> 220" and "+10.0 %". The second cell is "~" if the difference is just noise. That is assumed
// if the runs' repeated measurements have overlapping min-max ranges.
func change(before, after *result.Cell, m result.Metric, unit float64, write func(float64) string) []any {
	a, b := before.Of(m), after.Of(m)
	if a.Median == 0 {
		return []any{"", ""}
	}
	// A median of 0 means that the second run got no answers, or did not measure this metric. Show it as "none".
	if b.Median == 0 {
		return []any{write(a.Median/unit) + " -> none", ""}
	}
	percent := fmt.Sprintf("%+.1f %%", 100*(b.Median/a.Median-1))
	if len(before.Rounds) > 1 && len(after.Rounds) > 1 && a.Min <= b.Max && b.Min <= a.Max {
		percent = "~"
	}
	return []any{write(a.Median/unit) + " -> " + write(b.Median/unit), percent}
}

// caveats says why two results may not be comparable.
func caveats(from, to *result.Bench) []string {
	var all []string
	if a, b := from.Machine, to.Machine; a.CPU != b.CPU || a.Cores != b.Cores || a.Kernel != b.Kernel {
		all = append(all, fmt.Sprintf("Of different machines: %s, %s, Linux %s; %s, %s, Linux %s.",
			a.CPU, plural.Of(a.Cores, "core"), a.Kernel, b.CPU, plural.Of(b.Cores, "core"), b.Kernel))
	}
	for _, before := range from.Cells {
		after, ok := to.Cell(before.System, before.Work, before.Callers)
		if !ok || len(before.Rounds) == 0 {
			continue
		}
		if a, b := before.Rounds[0].Load, after.Rounds[0].Load; a != b {
			all = append(all, fmt.Sprintf("Of different loads, %s, %s, %s: %+v; %+v.", before.System, before.Work, plural.Of(before.Callers, "caller"), a, b))
		}
	}
	if noisy(from) || noisy(to) {
		all = append(all, "Others used the machine meanwhile: trust no throughput or latency here.")
	}
	return all
}

func noisy(b *result.Bench) bool {
	for _, c := range b.Cells {
		for _, r := range c.Rounds {
			if r.OtherCPUPercent >= NoisyPercent && len(r.Servers) > 0 {
				return true
			}
		}
	}
	return false
}
