package report

import (
	"fmt"
	"strings"

	"github.com/jedib0t/go-pretty/v6/table"

	"github.com/miruvor/miruvor/internal/text/plural"
	"github.com/miruvor/miruvor/tools/miruload/result"
)

// section is a titled table of a report, independent of the output format.
type section struct {
	title, intro string
	header       table.Row
	rows         []table.Row
	firstNumber  int // the column, counted from 1, where numbers begin
}

func (s section) table() table.Writer {
	t := grid(s.firstNumber)
	t.AppendHeader(s.header)
	t.AppendRows(s.rows)
	return t
}

// sections returns the tables for a benchmark's results, in the order of the report.
func sections(b *result.Bench) []section {
	var all []section
	for _, s := range []section{verdicts(b), ratios(b), cells(b), memoryByServer(b)} {
		if len(s.rows) > 0 {
			all = append(all, s)
		}
	}
	return all
}

func verdicts(b *result.Bench) section {
	s := section{
		title:  "Targets",
		intro:  "The figure is the median of the rounds as a multiple of the peer's; in brackets the lowest and the highest round.",
		header: table.Row{"target", "", "wanted", "measured", "beside the leader alone"}, firstNumber: 3,
	}
	for _, v := range b.Verdicts {
		met, sign := "missed", "<="
		if v.Met {
			met = "met"
		}
		if v.AtLeast {
			sign = ">="
		}
		s.rows = append(s.rows, table.Row{v.Target, met, sign + " " + figure(v.Factor), spread(v.Ratio, figure), spread(v.Kindest, figure)})
	}
	return s
}

// The function "ratios" builds the table that compares Miruvor with systems such as etcd and Redis. Each row divides
// the results of one Miruvor configuration by another system's results for the same workload.
func ratios(b *result.Bench) section {
	s := section{
		title:  "Miruvor beside its peers",
		intro:  "Miruvor's figure divided by the peer's, median of the rounds with the lowest and the highest. CPU, p50 and p99: less is better.",
		header: table.Row{"work", "callers", "system", "beside", "server CPU/op", "ops/s", "p50", "p99"}, firstNumber: 5,
	}
	for _, own := range b.Cells {
		if !ours(own) || len(own.Rounds) == 0 {
			continue
		}
		for _, peer := range b.Cells {
			if ours(peer) || !matches(own, peer) || len(peer.Rounds) == 0 {
				continue
			}
			row := table.Row{own.Work, own.Callers, own.System, peer.System}
			for _, m := range []result.Metric{result.CPUPerOp, result.OpsPerSecond, result.P50, result.P99} {
				row = append(row, spread(own.Ratio(m, peer, m), figure))
			}
			s.rows = append(s.rows, row)
		}
	}
	return s
}

func ours(c *result.Cell) bool { return strings.HasPrefix(c.System, "Miruvor") }

// The function "matches" reports whether Miruvor's result, "own", is comparable with another system's result. The
// workload and the number of concurrent clients must be equal. A system named "Base..." is a second build of Miruvor,
// and must also have used the same client protocol.
func matches(own, peer *result.Cell) bool {
	if peer.Work != own.Work || peer.Callers != own.Callers {
		return false
	}
	way, base := strings.CutPrefix(peer.System, "Base")
	return !base || way == strings.TrimPrefix(own.System, "Miruvor")
}

func cells(b *result.Bench) section {
	s := section{
		title: "Figures",
		intro: "Server CPU is user and system time, summed over all server processes, per operation. " +
			"Medians of the rounds; in brackets the lowest and the highest. Memory is what all servers hold resident. The client runs on the same cores.",
		header: table.Row{
			"system", "work", "callers", "server CPU us/op", "ops/s",
			"p50 ms", "p99 ms", "p99.9 ms", "memory", "client CPU us/op", "errors",
		}, firstNumber: 3,
	}
	inMillis := func(us float64) string { return figure(us / 1e3) }
	for _, c := range b.Cells {
		if len(c.Rounds) == 0 {
			continue
		}
		s.rows = append(s.rows, table.Row{
			c.System, c.Work, c.Callers,
			spread(c.Of(result.CPUPerOp), figure), spread(c.Of(result.OpsPerSecond), count),
			spread(c.Of(result.P50), inMillis), spread(c.Of(result.P99), inMillis), figure(c.Of(result.P999).Median / 1e3),
			memory(int64(c.Of(result.Memory).Median)), figure(c.Of(result.ClientCPU).Median), c.Failures(),
		})
	}
	return s
}

func spread(s result.Spread, write func(float64) string) string {
	if s.Min == s.Max {
		return write(s.Median)
	}
	return fmt.Sprintf("%s (%s-%s)", write(s.Median), write(s.Min), write(s.Max))
}

// Preamble returns the opening paragraphs of a report. They describe the machine and the workload, and warn if the
// figures are unreliable.
func Preamble(b *result.Bench) []string {
	rounds, others := 0, 0.0
	for _, c := range b.Cells {
		rounds = max(rounds, len(c.Rounds))
		for _, r := range c.Rounds {
			others = max(others, r.OtherCPUPercent)
		}
	}
	m := b.Machine
	lines := []string{
		fmt.Sprintf("Measured %s on %s, %s, %s of memory, %s (Linux %s, %s), by miruload %s.",
			b.Started.Format("2006-01-02 15:04 UTC"), m.CPU, plural.Of(m.Cores, "core"), Bytes(m.MemoryBytes), m.System, m.Kernel, m.Go, b.Version),
		fmt.Sprintf("Rounds: %d, in %.0f s. In each, one system after another was started, filled, measured and stopped. "+
			"Clients and servers share the cores. Compare figures of one report only.", rounds, b.Seconds),
	}
	if len(b.Cells) > 0 && len(b.Cells[0].Rounds) > 0 {
		l := b.Cells[0].Rounds[0].Load
		lines = append(lines, fmt.Sprintf("%s of %d B with values of %d B, chosen %s, closed loop.",
			keys(l.Keys), l.KeyBytes, l.ValueBytes, l.Distribution))
	}
	if others >= NoisyPercent {
		lines = append(lines, fmt.Sprintf("The machine was not idle: in the worst window others took %.0f %% of a core. "+
			"Throughput and latency are unreliable, and so is CPU per operation, because a slower server batches differently.", others))
	}
	return append(lines, b.Notes...)
}
