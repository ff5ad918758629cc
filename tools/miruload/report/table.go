package report

import (
	"fmt"
	"io"
	"maps"
	"slices"

	"github.com/jedib0t/go-pretty/v6/table"
	"github.com/jedib0t/go-pretty/v6/text"

	"github.com/miruvor/miruvor/internal/text/plural"
	"github.com/miruvor/miruvor/tools/miruload/result"
)

// Run prints the result of one load.
func Run(out io.Writer, r *result.Run) {
	fmt.Fprintln(out, headline(r))
	for _, s := range []section{latencies(r), servers(r)} {
		if len(s.rows) > 0 {
			fmt.Fprintf(out, "\n%s\n", s.table().Render())
		}
	}
	fmt.Fprintln(out)
	for _, remark := range remarks(r) {
		fmt.Fprintln(out, remark)
	}
}

func headline(r *result.Run) string {
	l := r.Load
	loop := "closed loop"
	if l.Rate > 0 {
		loop = count(l.Rate) + " operations due per second"
	}
	return fmt.Sprintf("%s: %s over %s (%s), values of %d B, %s, connections: %d, %s, %g s",
		l.Target, l.Mix, keys(l.Keys), l.Distribution, l.ValueBytes, plural.Of(l.Callers, "caller"), l.Connections, loop, r.Seconds)
}

func latencies(r *result.Run) section {
	s := section{header: table.Row{"", "ops/s", "p50", "p90", "p99", "p99.9", "max"}, firstNumber: 2}
	kinds := slices.Sorted(maps.Keys(r.Latency))
	// Get the total number of operations, to split the throughput among kinds such as reads and updates. This total
	// also counts operations that were scheduled but could not be sent in time.
	all := max(r.Latency[result.All].Count, 1)
	for _, kind := range kinds {
		if len(kinds) == 2 && kind != result.All {
			continue // If there is only one kind of operation, skip its row, which would equal the row "all".
		}
		at := r.Latency[kind]
		s.rows = append(s.rows, table.Row{
			kind, count(r.OpsPerSecond * float64(at.Count) / float64(all)),
			Micros(at.P50), Micros(at.P90), Micros(at.P99), Micros(at.P999), Micros(at.Max),
		})
	}
	return s
}

func servers(r *result.Run) section {
	s := section{header: table.Row{"server", "CPU us/op", "CPU", "memory"}, firstNumber: 2}
	if len(r.CPUPerOp) == 0 {
		return s
	}
	for _, one := range r.Servers {
		s.rows = append(s.rows, table.Row{
			fmt.Sprintf("%s %d", one.Kind, one.PID), figure(one.CPUPerOp),
			fmt.Sprintf("%.0f %%", one.CPUPercent), Bytes(one.RSSBytes),
		})
	}
	s.rows = append(s.rows,
		table.Row{"all servers", figure(r.CPUPerOp[result.Total]), "", Bytes(r.RSSBytes())},
		table.Row{"this client", figure(r.ClientCPUPerOp), "", ""})
	return s
}

// remarks returns the notes that are printed with the figures of a run.
func remarks(r *result.Run) []string {
	var all []string
	say := func(format string, args ...any) { all = append(all, fmt.Sprintf(format, args...)) }
	for _, reason := range slices.Sorted(maps.Keys(r.Errors)) {
		say("%d failed: %s", r.Errors[reason], reason)
	}
	if r.Missing > 0 {
		say("%s found no key", plural.Of(r.Missing, "read"))
	}
	if r.Unsent > 0 {
		say("%s due and never sent, and the wait counts as latency: take more callers, or a lower rate", plural.Choose(r.Unsent, "was", "were"))
	}
	if r.OtherCPUPercent >= NoisyPercent && len(r.Servers) > 0 {
		say("others took %.0f %% of a core meanwhile: trust no throughput or latency here", r.OtherCPUPercent)
	}
	all = append(all, r.Notes...)
	if v := r.Verify; v != nil {
		say("%s checked, %d wrong (%s of unknown outcome, %s of earlier runs)",
			plural.Of(v.Reads, "read"), v.Wrong, plural.Of(v.Unknown, "write"), plural.Of(v.Unverified, "value"))
		for _, example := range v.Examples {
			say("  wrong: %s", example)
		}
	}
	return all
}

// NoisyPercent is the CPU use, in percent of one core, at which other programs count as disturbing a measurement. The
// report then has a warning. This check needs the servers' pids to tell the servers from other programs, and is
// skipped without them.
const NoisyPercent = 20

// grid returns a table without borders. The argument is the first column that holds numbers, counted from 1. That
// column and all later columns are aligned to the right.
func grid(firstNumber int) table.Writer {
	t := table.NewWriter()
	t.SetStyle(table.Style{Box: table.BoxStyle{PaddingRight: "   "}})
	const most = 16
	var columns []table.ColumnConfig
	for n := firstNumber; n <= most; n++ {
		columns = append(columns, table.ColumnConfig{Number: n, Align: text.AlignRight, AlignHeader: text.AlignRight})
	}
	t.SetColumnConfigs(columns)
	t.SuppressTrailingSpaces()
	return t
}

// Bench prints the tables with a benchmark's results.
func Bench(out io.Writer, b *result.Bench) {
	for _, s := range sections(b) {
		fmt.Fprintf(out, "\n%s\n\n%s\n", s.title, s.table().Render())
	}
}
