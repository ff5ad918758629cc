package fairness

import (
	"context"
	"math"

	"github.com/miruvor/miruvor/tools/internal/scrape"
)

// backlogs counts, over all stores, how often a shard's backlog was at most each number of request units. Unlike latencies,
// these counts do not depend on the speed of the machine.
type backlogs map[float64]uint64

func (s *study) readBacklogs(ctx context.Context) (backlogs, error) {
	counts := backlogs{}
	for _, addr := range s.running.StoreMetrics {
		page, err := scrape.Read(ctx, addr)
		if err != nil {
			return nil, err
		}
		for _, series := range page["miruvor_store_backlog_request_units"].GetMetric() {
			for _, bucket := range series.GetHistogram().GetBucket() {
				counts[bucket.GetUpperBound()] += bucket.GetCumulativeCount()
			}
		}
	}
	return counts, nil
}

// mostSince returns the least bound that all backlogs since the earlier counts have kept. It is infinite if the stores do not count.
func (b backlogs) mostSince(earlier backlogs) float64 {
	most := math.Inf(1)
	all := b[most] - earlier[most]
	for bound, count := range b {
		if count-earlier[bound] == all {
			most = min(most, bound)
		}
	}
	return most
}
