package result

import (
	"slices"
	"time"
)

// Bench holds the results of running the same workloads on several systems, each several times.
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
	Target string `json:"target"`
	// Factor is the target for Miruvor's result divided by the other system's result. For example, 0.5 means "at most
	// half". If AtLeast is set, it means "at least half".
	Factor  float64 `json:"factor"`
	AtLeast bool    `json:"at_least,omitempty"`
	Ratio   Spread  `json:"ratio"`
	// Kindest is the ratio of Miruvor's result to etcd's result in etcd's best case. In that case, all clients
	// connect directly to etcd's leader.
	Kindest Spread `json:"kindest"`
	Met     bool   `json:"met"`
}

// Cell holds the repeated measurements of one workload on one system, with one number of concurrent callers.
type Cell struct {
	System  string `json:"system"` // the measured system, such as "Miruvor, Go client"
	Work    string `json:"work"`   // the workload, such as "put"
	Callers int    `json:"callers"`
	Rounds  []*Run `json:"rounds"`
}

// Cell returns the measurements for a system, a workload and a number of concurrent callers. It returns false if
// there are none.
func (b *Bench) Cell(system, work string, callers int) (*Cell, bool) {
	i := slices.IndexFunc(b.Cells, func(c *Cell) bool {
		return c.System == system && c.Work == work && c.Callers == callers && len(c.Rounds) > 0
	})
	if i < 0 {
		return nil, false
	}
	return b.Cells[i], true
}

// Failures returns the number of failed operations, summed over all repetitions of the measurement.
func (c *Cell) Failures() (n int64) {
	for _, r := range c.Rounds {
		for _, count := range r.Errors {
			n += count
		}
	}
	return n
}

// Missing returns how many reads did not find their key, summed over all repetitions of the measurement.
func (c *Cell) Missing() (n int64) {
	for _, r := range c.Rounds {
		n += r.Missing
	}
	return n
}

// AddCost appends a measurement to c.Rounds. The measurement consists of a single figure: the CPU time per operation,
// in microseconds.
func (c *Cell) AddCost(micros float64) {
	c.Rounds = append(c.Rounds, &Run{CPUPerOp: map[string]float64{Total: micros}})
}

// Metric extracts one number, such as the throughput, from the results of a measurement.
type Metric func(*Run) float64

// These are the metrics that reports show. Times are in microseconds, and memory is in bytes.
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

// Of summarizes one metric over the repeated measurements in c.Rounds.
func (c *Cell) Of(m Metric) Spread {
	var values []float64
	for _, r := range c.Rounds {
		values = append(values, m(r))
	}
	return SpreadOf(values)
}

// Ratio compares two series of repeated measurements, and returns the median and the range of their ratios. The nth
// ratio is m(c.Rounds[n]) / by(other.Rounds[n]). Measurements with the same index are paired because they were taken
// close together in time.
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
