package result

import (
	"slices"
	"time"
)

// Bench holds the results of the same loads on several systems. Each load is measured repeatedly, once per round.
type Bench struct {
	Format  int       `json:"format"`
	Version string    `json:"version"`
	Started time.Time `json:"started"`
	Seconds float64   `json:"seconds"` // the duration of the whole bench
	Machine Machine   `json:"machine"`
	Cells   []*Cell   `json:"cells"`
	// Verdicts say whether Miruvor has met each of its performance targets.
	Verdicts []Verdict `json:"verdicts,omitempty"`
	Notes    []string  `json:"notes,omitempty"`
}

// Verdict says whether Miruvor has met one performance target, judged by the median of the repeated measurements.
type Verdict struct {
	Target  string  `json:"target"`
	Factor  float64 `json:"factor"` // the target, as a multiple of the other system's figure
	AtLeast bool    `json:"at_least,omitempty"`
	Ratio   Spread  `json:"ratio"`
	// Kindest is the same ratio for etcd's most favourable setup, in which the clients connect only to the leader.
	Kindest Spread `json:"kindest"`
	Met     bool   `json:"met"`
}

// Cell holds the repeated measurements (rounds) of one load on one system.
type Cell struct {
	System  string `json:"system"` // such as "Miruvor, Go client"
	Work    string `json:"work"`   // such as "put"
	Callers int    `json:"callers"`
	Rounds  []*Run `json:"rounds"`
}

// Cell returns the results of a load on a system. It reports false if that load was never measured.
func (b *Bench) Cell(system, work string, callers int) (*Cell, bool) {
	i := slices.IndexFunc(b.Cells, func(c *Cell) bool {
		return c.System == system && c.Work == work && c.Callers == callers && len(c.Rounds) > 0
	})
	if i < 0 {
		return nil, false
	}
	return b.Cells[i], true
}

// Failures counts the operations that failed, in all rounds.
func (c *Cell) Failures() (n int64) {
	for _, r := range c.Rounds {
		for _, count := range r.Errors {
			n += count
		}
	}
	return n
}

// Missing counts the reads of all rounds that found no key.
func (c *Cell) Missing() (n int64) {
	for _, r := range c.Rounds {
		n += r.Missing
	}
	return n
}

// AddCost adds a measurement that consists only of the CPU time per operation, in microseconds.
func (c *Cell) AddCost(micros float64) {
	c.Rounds = append(c.Rounds, &Run{CPUPerOp: map[string]float64{Total: micros}})
}

// Metric picks a figure out of a run.
type Metric func(*Run) float64

// The metrics.
var (
	OpsPerSecond Metric = func(r *Run) float64 { return r.OpsPerSecond }
	CPUPerOp     Metric = func(r *Run) float64 { return r.CPUPerOp[Total] }
	ClientCPU    Metric = func(r *Run) float64 { return r.ClientCPUPerOp }
	P50          Metric = func(r *Run) float64 { return float64(r.Latency[All].P50) }
	P99          Metric = func(r *Run) float64 { return float64(r.Latency[All].P99) }
	P999         Metric = func(r *Run) float64 { return float64(r.Latency[All].P999) }
	Memory       Metric = func(r *Run) float64 { return float64(r.RSSBytes()) }
)

// Spread is the median, the minimum and the maximum of a figure over repeated measurements.
type Spread struct {
	Median float64 `json:"median"`
	Min    float64 `json:"min"`
	Max    float64 `json:"max"`
}

// Of returns the median, the minimum and the maximum of a metric over the cell's repeated measurements.
func (c *Cell) Of(m Metric) Spread {
	var values []float64
	for _, r := range c.Rounds {
		values = append(values, m(r))
	}
	return SpreadOf(values)
}

// Ratio divides a metric of this cell by a metric of another cell. It divides the nth measurement of this cell by the
// nth measurement of the other cell, because those two were taken close together in time.
func (c *Cell) Ratio(m Metric, other *Cell, by Metric) Spread {
	var values []float64
	for i := range min(len(c.Rounds), len(other.Rounds)) {
		if by := by(other.Rounds[i]); by > 0 {
			values = append(values, m(c.Rounds[i])/by)
		}
	}
	return SpreadOf(values)
}

// SpreadOf returns the median and the range of the values. It sorts them in place.
func SpreadOf(values []float64) Spread {
	if len(values) == 0 {
		return Spread{}
	}
	slices.Sort(values)
	n := len(values)
	return Spread{Median: (values[(n-1)/2] + values[n/2]) / 2, Min: values[0], Max: values[n-1]}
}
