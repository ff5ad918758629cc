package runner

import (
	"fmt"

	"github.com/miruvor/miruvor/tools/miruload/report"
	"github.com/miruvor/miruvor/tools/miruload/result"
)

// Cell is one cell of a table. It carries its column's title, from which AddRow builds the header, so the header
// always matches the rows.
type Cell struct{ Column, Text string }

// Text returns a table cell with a fixed text, such as the name of a row.
func Text(column, text string) Cell { return Cell{column, text} }

// AddRow appends a row to a table, and sets the table's header to the column titles of the given cells.
func AddRow(t *result.Table, cells ...Cell) {
	t.Header = nil
	var row []string
	for _, c := range cells {
		t.Header = append(t.Header, c.Column)
		row = append(row, c.Text)
	}
	t.Rows = append(t.Rows, row)
}

// Column describes a table column that shows one metric, such as the p99 latency. T is the result of one measurement,
// and the function "Of" extracts the metric from it.
type Column[T any] struct {
	Title  string
	Of     func(T) float64
	Format func(float64) string
}

// These are the usual table columns for the samples of a Load.
var (
	Rate = Column[Sample]{"per second", Sample.PerSecond, report.Count}
	P50  = Column[Sample]{"p50", func(s Sample) float64 { return float64(s.p50.Microseconds()) }, FormatLatency}
	P99  = Column[Sample]{"p99", func(s Sample) float64 { return float64(s.p99.Microseconds()) }, FormatLatency}
	CPU  = Column[Sample]{"CPU", Sample.CPUMicros, FormatCPU}
)

// FormatLatency formats a latency, given in microseconds, as us, ms or s, depending on its size.
func FormatLatency(micros float64) string { return report.Micros(int64(micros)) }

// FormatCPU formats a CPU time in microseconds, with three significant digits.
func FormatCPU(micros float64) string { return report.Figure(micros) + " us" }

// As returns the column with another title.
func (c Column[T]) As(title string) Column[T] {
	c.Title = title
	return c
}

// Median computes this column's metric for each of the measurements, and returns the median.
func (c Column[T]) Median(rounds []T) float64 {
	var values []float64
	for _, round := range rounds {
		values = append(values, c.Of(round))
	}
	return result.SpreadOf(values).Median
}

// Cell returns a table cell that shows the median of this column's metric over the measurements.
func (c Column[T]) Cell(rounds []T) Cell { return Cell{c.Title, c.Format(c.Median(rounds))} }

// Cell returns a table cell that shows the median of the metric c over this workload's repeated measurements.
func (l *Load) Cell(c Column[Sample]) Cell { return c.Cell(l.Samples) }

// Ratio returns a table cell that compares this workload with a baseline workload, for the metric c. Each measurement
// is divided by the baseline's measurement from the same repetition, so that changes in the machine's speed cancel
// out. The cell shows the median and the range of these ratios. It shows a dash if base == nil or base == l.
func (l *Load) Ratio(title string, c Column[Sample], base *Load) Cell {
	if base == nil || base == l {
		return Cell{title, "-"}
	}
	var ratios []float64
	for round, sample := range l.Samples {
		if by := c.Of(base.Samples[round]); by > 0 {
			ratios = append(ratios, c.Of(sample)/by)
		}
	}
	s := result.SpreadOf(ratios)
	return Cell{title, fmt.Sprintf("%.2f (%.2f to %.2f)", s.Median, s.Min, s.Max)}
}

// Refusals returns a table cell with the number of calls that returned ErrTryAgain, summed over all samples.
func (l *Load) Refusals() Cell {
	refused := 0
	for _, sample := range l.Samples {
		refused += sample.refused
	}
	return Cell{"TRYAGAIN", fmt.Sprint(refused)}
}
