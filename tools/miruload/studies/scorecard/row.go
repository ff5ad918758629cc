package scorecard

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/miruvor/miruvor/tools/miruload/report"
	"github.com/miruvor/miruvor/tools/miruload/result"
)

// row is one line of the table of performance targets.
type row struct {
	name, work, against string
	// target is the goal for the ratio of the row's two results, "ours" divided by "theirs". For example, 2 means "at
	// most twice as high", or "at least twice as high" if atLeast is set. Zero means that the row has no goal.
	target  float64
	atLeast bool

	ours, theirs string
	ratio        result.Spread
	errors       bool // some operations failed
	// The field "instead", if not empty, is shown in the report in place of the verdict "met" or "missed". An example
	// is "skipped".
	instead string
	notes   []string
}

// quantity is the metric that a row compares, such as CPU time, with its unit.
type quantity struct {
	of   result.Metric
	unit string
}

const mib = 1 << 20

var (
	cpu        = quantity{result.CPUPerOp, "us/op"}
	throughput = quantity{result.OpsPerSecond, "puts/s"}
	perReplica = quantity{result.CPUPerOp, "us/replica"}
	duration   = quantity{func(r *result.Run) float64 { return r.Seconds }, "s"}
	latency    = quantity{result.P50, "us"}
	resident   = quantity{func(r *result.Run) float64 { return result.Memory(r) / mib }, "MiB"}
	withLogs   = quantity{func(r *result.Run) float64 { return (result.Memory(r) + float64(r.LogBytes)) / mib }, "MiB"}
)

// compare returns a copy of the table row with two results and their ratio filled in. "ours" is the result under
// test, and "theirs" is the baseline. q selects the metric, such as latency. If either result is nil, the row is
// marked as skipped.
func (r row) compare(q quantity, ours, theirs *result.Cell) row {
	r.ours = r.figure(q, ours)
	r.theirs = r.figure(q, theirs)
	if ours == nil || theirs == nil {
		r.instead = "skipped"
		return r
	}
	r.ratio = ours.Ratio(q.of, theirs, q.of)
	return r
}

// The method "figure" formats the median of a metric over repeated measurements, for one table cell. It also adds a
// warning to r.notes for each doubtful measurement, such as one with failed operations.
func (r *row) figure(q quantity, c *result.Cell) string {
	if c == nil {
		return ""
	}
	for i, one := range c.Rounds {
		note := func(format string, args ...any) {
			load := fmt.Sprintf("%s, %s by %d, round %d: ", cmp.Or(c.System, r.name), one.Load.Mix, one.Load.Callers, i+1)
			r.notes = append(r.notes, load+fmt.Sprintf(format, args...))
		}
		for _, reason := range slices.Sorted(maps.Keys(one.Errors)) {
			note("%d failed: %s.", one.Errors[reason], reason)
		}
		if one.Missing > 0 {
			note("%d found no key.", one.Missing)
		}
		if one.OtherCPUPercent >= report.NoisyPercent {
			note("other processes took %.0f %% of a core.", one.OtherCPUPercent)
		}
		r.errors = r.errors || len(one.Errors) > 0 || one.Missing > 0
	}
	return report.Figure(c.Of(q.of).Median) + " " + q.unit
}

func (r row) verdict() string {
	verdict := "missed"
	switch median := r.ratio.Median; {
	case r.instead != "":
		return r.instead
	// If a ratio is 0, no operation was answered in one of the measurements. That must not count as meeting the
	// target.
	case r.ratio.Min <= 0:
		return "failed"
	case r.target == 0:
		verdict = "no target"
	case r.atLeast && median >= r.target, !r.atLeast && median <= r.target:
		verdict = "met"
	}
	if r.errors {
		verdict += ", with errors"
	}
	return verdict
}

func (r row) cells() []string {
	target := "-"
	switch {
	case r.atLeast:
		target = fmt.Sprintf(">= %g", r.target)
	case r.target > 0:
		target = fmt.Sprintf("<= %g", r.target)
	}
	return []string{r.name, r.work, r.against, cmp.Or(r.ours, "-"), cmp.Or(r.theirs, "-"), report.Ratio(r.ratio), target, r.verdict()}
}

func (r row) String() string { return strings.Join(r.cells(), " | ") }
