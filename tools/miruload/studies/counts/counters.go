package counts

import (
	"context"
	"fmt"

	"github.com/miruvor/miruvor/tools/internal/scrape"
	"github.com/miruvor/miruvor/tools/miruload/cluster"
)

// counter is a column of the report, and an index of [counters] and [counts].
type counter int

const (
	routerAllocations counter = iota
	routerBytes
	storeAllocations
	storeBytes
	routerMessages
	raftMessages
	entryBytes
	syncs
	numCounters
)

type counts [numCounters]float64

// counters says where each count comes from. The last release must have the metric too.
var counters = [numCounters]struct {
	title    string
	ofRouter bool
	read     func(scrape.Page) (float64, error)
}{
	routerAllocations: {"router: allocations", true, sumOf("go_memstats_mallocs_total")},
	routerBytes:       {"router: bytes", true, sumOf("go_memstats_alloc_bytes_total")},
	storeAllocations:  {"stores: allocations", false, sumOf("go_memstats_mallocs_total")},
	storeBytes:        {"stores: bytes", false, sumOf("go_memstats_alloc_bytes_total")},
	routerMessages:    {"messages to stores", true, samplesOf("miruvor_router_batch_requests")},
	raftMessages:      {"Raft messages", false, sumOf("miruvor_transport_messages_total", "sent")},
	entryBytes:        {"bytes of entries", false, sumOf("miruvor_store_apply_bytes_total")},
	syncs:             {"syncs", false, sumOf("miruvor_store_response_syncs_total")},
}

func sumOf(name string, labelValues ...string) func(scrape.Page) (float64, error) {
	return func(p scrape.Page) (float64, error) { return p.Count(name, labelValues...) }
}

func samplesOf(histogram string) func(scrape.Page) (float64, error) {
	return func(p scrape.Page) (float64, error) {
		series := p[histogram].GetMetric()
		if len(series) != 1 {
			return 0, fmt.Errorf("the process has %d series of the histogram %s, want 1", len(series), histogram)
		}
		return float64(series[0].GetHistogram().GetSampleCount()), nil
	}
}

// meter counts the work of a cluster. Serving the metrics allocates too, so it reads them twice at the start, and
// subtracts what one reading costs.
type meter struct {
	cluster       *cluster.Cluster
	first, second counts
}

func (m *meter) start(ctx context.Context, on *cluster.Cluster) (err error) {
	m.cluster = on
	if m.first, err = m.read(ctx); err == nil {
		m.second, err = m.read(ctx)
	}
	return err
}

// perCall divides the work since start by the number of calls.
func (m *meter) perCall(ctx context.Context, calls int) (each counts, _ error) {
	last, err := m.read(ctx)
	for c := range numCounters {
		reading := m.second[c] - m.first[c]
		each[c] = max(0, last[c]-m.second[c]-reading) / float64(calls)
	}
	return each, err
}

func (m *meter) read(ctx context.Context) (sums counts, _ error) {
	if err := sums.add(ctx, m.cluster.RouterMetrics, true); err != nil {
		return sums, err
	}
	err := sums.add(ctx, m.cluster.StoreMetrics, false)
	return sums, err
}

func (sums *counts) add(ctx context.Context, addrs []string, areRouters bool) error {
	for _, addr := range addrs {
		page, err := scrape.Read(ctx, addr)
		if err != nil {
			return err
		}
		for c, from := range counters {
			if from.ofRouter != areRouters {
				continue
			}
			count, err := from.read(page)
			if err != nil {
				return err
			}
			sums[c] += count
		}
	}
	return nil
}
