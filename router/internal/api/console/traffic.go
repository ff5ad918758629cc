package console

import (
	"context"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	dto "github.com/prometheus/client_model/go"

	"github.com/miruvor/miruvor/shard/request"
)

const (
	sampleInterval = time.Second
	maxSamples     = 300
)

// The type "traffic" records this router's request rates and latencies for the last few minutes. The web console can
// then show full charts from the start. The figures are sampled from existing metrics, so requests do no extra work.
type traffic struct {
	source prometheus.Gatherer
	last   totals // the counts at the previous sample; only Console.Run uses them

	mu      sync.Mutex
	samples []sample // oldest first
}

// sample is one point in the console's traffic charts: the router's requests per second and latencies since the
// previous sample.
type sample struct {
	AtMs int64 `json:"at_ms"`
	rates
	// Failures has the failed requests per second, by error reason.
	Failures map[string]float64 `json:"failures,omitempty"`
	// P50 and P99 are percentiles of the request latency, in seconds. They are zero if there were no requests.
	P50 float64 `json:"p50"`
	P99 float64 `json:"p99"`
}

// totals is a sample of the router's request counters, which count from the start of the router.
type totals struct {
	at            time.Time
	reads, writes float64 // successful requests only
	failures      map[string]float64
	bounds        []float64 // the upper bounds of the latency buckets
	within        []float64 // within[i] counts the requests with a latency of at most bounds[i]
	requests      float64
}

// Run samples the traffic and drops expired sessions until ctx ends.
func (c *Console) Run(ctx context.Context) {
	tick := time.NewTicker(sampleInterval)
	defer tick.Stop()
	for {
		c.traffic.sample(c.config.Now())
		c.sessions.dropExpired()
		select {
		case <-tick.C:
		case <-ctx.Done():
			return
		}
	}
}

func (t *traffic) sample(now time.Time) {
	families, err := t.source.Gather()
	if err != nil {
		return // the next sample covers this interval too, and /metrics shows the error
	}
	before := t.last
	t.last = totalsOf(families, now)
	if before.at.IsZero() || !now.After(before.at) {
		return
	}
	s := t.last.since(before)
	t.mu.Lock()
	defer t.mu.Unlock()
	if len(t.samples) == maxSamples {
		t.samples = slices.Delete(t.samples, 0, 1)
	}
	t.samples = append(t.samples, s)
}

func (t *traffic) recent() []sample {
	t.mu.Lock()
	defer t.mu.Unlock()
	return append([]sample{}, t.samples...)
}

func totalsOf(families []*dto.MetricFamily, now time.Time) totals {
	t := totals{at: now, failures: map[string]float64{}}
	for _, family := range families {
		for _, m := range family.Metric {
			switch family.GetName() {
			case "miruvor_router_requests_total":
				t.addRequests(label(m, "call"), label(m, "outcome"), m.GetCounter().GetValue())
			// Move the read-only transactions from the writes to the reads. The metric requests_total does not tell
			// them apart, so addRequests counts every transaction as a write.
			case "miruvor_router_read_only_txns_total":
				t.reads += m.GetCounter().GetValue()
				t.writes -= m.GetCounter().GetValue()
			case "miruvor_router_request_seconds":
				t.addLatencies(label(m, "call"), m.GetHistogram())
			}
		}
	}
	return t
}

func label(m *dto.Metric, name string) string {
	for _, pair := range m.Label {
		if pair.GetName() == name {
			return pair.GetValue()
		}
	}
	return ""
}

func (t *totals) addRequests(call, outcome string, n float64) {
	switch access := request.CallOf(call).Access; {
	case access == request.Internal:
	case outcome != "ok":
		t.failures[outcome] += n
	case access == request.ClientRead:
		t.reads += n
	case access == request.ClientWrite:
		t.writes += n
	}
}

// addLatencies adds the latency histogram of one kind of call. The histograms of all kinds have the same buckets.
func (t *totals) addLatencies(call string, h *dto.Histogram) {
	if request.CallOf(call).Access == request.Internal {
		return
	}
	t.requests += float64(h.GetSampleCount())
	for i, bucket := range h.GetBucket() {
		if i == len(t.bounds) {
			t.bounds = append(t.bounds, bucket.GetUpperBound())
			t.within = append(t.within, 0)
		}
		t.within[i] += float64(bucket.GetCumulativeCount())
	}
}

func (t *totals) since(before totals) sample {
	seconds := t.at.Sub(before.at).Seconds()
	// Keep the write rate from going negative. t.writes can fall slightly between samples, because it is the
	// difference of two counters that are not read at the same instant.
	s := sample{
		AtMs:     t.at.UnixMilli(),
		rates:    rates{tenths((t.reads - before.reads) / seconds), tenths(max(0, t.writes-before.writes) / seconds)},
		Failures: map[string]float64{},
		P50:      t.percentile(before, 0.5),
		P99:      t.percentile(before, 0.99),
	}
	for reason, n := range t.failures {
		if more := n - before.failures[reason]; more > 0 {
			s.Failures[reason] = tenths(more / seconds)
		}
	}
	return s
}

// percentile returns a latency percentile of the requests served between two samples, "before" and t. A fraction of
// 0.99 gives the 99th percentile. The result is in seconds, rounded to microseconds. It interpolates within a
// histogram bucket, as Prometheus does.
func (t *totals) percentile(before totals, fraction float64) float64 {
	rank := fraction * (t.requests - before.requests)
	if rank == 0 {
		return 0
	}
	var lower, below float64
	for i, upper := range t.bounds {
		within := t.within[i]
		if i < len(before.within) {
			within -= before.within[i]
		}
		if within >= rank {
			return math.Round(1e6*(lower+(upper-lower)*(rank-below)/(within-below))) / 1e6
		}
		lower, below = upper, within
	}
	return lower
}
