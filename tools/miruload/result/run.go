package result

import (
	"time"

	hdr "github.com/HdrHistogram/hdrhistogram-go"

	"github.com/miruvor/miruvor/tools/internal/usage"
)

// Run is the result of measuring one load on one system.
type Run struct {
	Format  int       `json:"format"`
	Version string    `json:"version"` // the version of miruload
	Started time.Time `json:"started"`
	Machine Machine   `json:"machine"`
	Load    Load      `json:"load"`

	Seconds      float64 `json:"seconds"` // the length of the measurement, without the warm-up
	Operations   int64   `json:"operations"`
	OpsPerSecond float64 `json:"ops_per_second"`
	// Missing counts reads of keys that were not there.
	Missing int64 `json:"missing"`
	// Unsent counts the operations that were due but never sent, because all sending goroutines were busy until the
	// measurement ended. This happens only in a load with a fixed rate.
	Unsent int64            `json:"unsent,omitempty"`
	Errors map[string]int64 `json:"errors,omitempty"` // Errors counts the failed operations, by kind of error and reason.

	// Latency has an entry for each kind of operation, and the entry "all" for all kinds together.
	Latency     map[string]Latency `json:"latency"`
	Percentiles []Percentile       `json:"percentiles"`
	Timeline    []Interval         `json:"timeline"`

	Servers []Server `json:"servers,omitempty"`
	// LogBytes is the size of Miruvor's Raft logs at the end of the run. Only package bench sets it.
	LogBytes int64 `json:"log_bytes,omitempty"`
	// CPUPerOp is the CPU time per operation in microseconds, for each kind of server. The entry "total" is the sum
	// over all servers. The map is nil if the servers' pids are unknown.
	CPUPerOp       map[string]float64 `json:"cpu_us_per_op,omitempty"`
	ClientCPUPerOp float64            `json:"client_cpu_us_per_op"`
	// OtherCPUPercent is the CPU use of all processes except the servers and miruload, in percent of one core. A high
	// value means that the machine was busy, so the measured throughput is unreliable.
	OtherCPUPercent float64 `json:"other_cpu_percent"`

	Verify *Verify `json:"verify,omitempty"`
	// Notes are caveats about these figures, for the reader of the report.
	Notes []string `json:"notes,omitempty"`
}

// Total is the key in Run.CPUPerOp for the sum over all servers. All is the key in Run.Latency for all kinds of
// operations together.
const (
	Total = "total"
	All   = "all"
)

// Load holds the parameters of a run.
type Load struct {
	Target       string `json:"target"`
	Mix          string `json:"mix"`
	Distribution string `json:"distribution"`
	Callers      int    `json:"callers"`
	Connections  int    `json:"connections"`
	// Rate is the fixed number of operations per second. Zero means as fast as the system answers.
	Rate       float64 `json:"rate,omitempty"`
	Keys       uint64  `json:"keys"`
	Prefix     string  `json:"prefix,omitempty"` // Only miruload run puts a prefix before its keys.
	KeyBytes   int     `json:"key_bytes"`
	ValueBytes int     `json:"value_bytes"`
	WarmupSecs float64 `json:"warmup_seconds"`
	Seed       uint64  `json:"seed"`
}

// Latency summarizes a histogram of latencies, in microseconds.
type Latency struct {
	Count int64   `json:"count"`
	Mean  float64 `json:"mean_us"`
	P50   int64   `json:"p50_us"`
	P90   int64   `json:"p90_us"`
	P99   int64   `json:"p99_us"`
	P999  int64   `json:"p999_us"`
	Max   int64   `json:"max_us"`
}

// LatencyOf returns the count, mean, main percentiles and maximum of a histogram of latencies in microseconds.
func LatencyOf(h *hdr.Histogram) Latency {
	return Latency{
		Count: h.TotalCount(),
		Mean:  h.Mean(),
		P50:   h.ValueAtPercentile(50),
		P90:   h.ValueAtPercentile(90),
		P99:   h.ValueAtPercentile(99),
		P999:  h.ValueAtPercentile(99.9),
		Max:   h.Max(),
	}
}

// Percentile is one point of the distribution of all latencies.
type Percentile struct {
	Percent float64 `json:"percent"`
	Micros  int64   `json:"us"`
}

// PercentilesOf returns the latency at many percentiles of a histogram, for plotting. The steps get smaller towards
// 100 %.
func PercentilesOf(h *hdr.Histogram) []Percentile {
	var points []Percentile
	if h.TotalCount() == 0 {
		return points
	}
	const stepsPerHalf = 5
	for _, b := range h.CumulativeDistributionWithTicks(stepsPerHalf) {
		points = append(points, Percentile{b.Quantile, b.ValueAt})
	}
	return points
}

// Interval holds the throughput, latencies and errors of one short period within a measurement.
type Interval struct {
	// Seconds is the time from the start of the measurement to the end of this interval.
	Seconds      float64 `json:"at_seconds"`
	OpsPerSecond float64 `json:"ops_per_second"`
	P50          int64   `json:"p50_us"`
	P99          int64   `json:"p99_us"`
	Max          int64   `json:"max_us"`
	Errors       int64   `json:"errors"`
}

// Server holds the CPU time and the memory that one server process has used.
type Server struct {
	Kind       string  `json:"kind"`
	PID        int     `json:"pid"`
	CPUMicros  int64   `json:"cpu_us"`
	CPUPerOp   float64 `json:"cpu_us_per_op"`
	RSSBytes   int64   `json:"rss_bytes"`
	CPUPercent float64 `json:"cpu_percent"` // the CPU use, in percent of one core
}

// Charge adds the servers' CPU time and memory use to the run's results. It also computes the CPU time per operation.
func (r *Run) Charge(spent []usage.Spent) {
	if len(spent) == 0 || r.Operations == 0 {
		return
	}
	r.CPUPerOp = map[string]float64{}
	for _, s := range spent {
		perOp := float64(s.CPU.Microseconds()) / float64(r.Operations)
		r.Servers = append(r.Servers, Server{
			Kind: s.Kind, PID: s.PID, CPUMicros: s.CPU.Microseconds(), CPUPerOp: perOp,
			RSSBytes: s.RSSBytes, CPUPercent: 100 * s.CPU.Seconds() / r.Seconds,
		})
		r.CPUPerOp[s.Kind] += perOp
		r.CPUPerOp[Total] += perOp
	}
}

// RSSBytes is the memory of all servers.
func (r *Run) RSSBytes() (sum int64) {
	for _, s := range r.Servers {
		sum += s.RSSBytes
	}
	return sum
}

// Verify is the result of checking every read against the acknowledged writes.
type Verify struct {
	Reads    int64    `json:"reads"` // the number of checked reads
	Wrong    int64    `json:"wrong"`
	Examples []string `json:"examples,omitempty"` // descriptions of a few wrong reads
	Unknown  int64    `json:"unknown_writes"`     // the number of writes with an unknown outcome
	// Unverified counts the reads that could not be checked, because the key still held a value from before this
	// workload began.
	Unverified int64 `json:"unverified"`
}
