package router

import (
	"context"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/miruvor/miruvor/internal/access"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/router/census"
	"github.com/miruvor/miruvor/router/guard"
	"github.com/miruvor/miruvor/shard/partition"
)

// openCensus creates what counts the keys of namespaces. The scanner is opened later.
func (r *Router) openCensus(*prometheus.Registry) error {
	r.census = census.New(census.Config{
		Guard: r.guard, Routes: r.cache, Log: r.config.Log,
		Scan: func(ctx context.Context, s guard.Span, hashes partition.Range, sized bool, visit func(*kvpb.Record) bool) error {
			return r.scanner.Measure(ctx, s, hashes, sized, visit)
		},
	})
	return nil
}

// reportNamespaces adds the size and traffic of each namespace to a report for the placement driver.
func (r *Router) reportNamespaces(state *pdpb.RouterState, policy *access.Policy) {
	reserved := r.census.Reserved()
	state.KeyspacesFree, state.KeyspacesBlockedBy = reserved.None, reserved.First
	traffic := r.recorder.NamespaceTraffic(time.Now())
	for _, n := range policy.Record().Namespaces {
		t := traffic[access.NamespaceOf(n)]
		usage := &pdpb.NamespaceUsage{
			Id: n.Id, Throttled: r.guard.Throttles(n.Name),
			ReadsPerSecond: t.GetReadsPerSecond(), WritesPerSecond: t.GetWritesPerSecond(), BytesPerSecond: t.GetBytesPerSecond(),
		}
		if size := r.census.Last(n.Id); !size.CountedAt.IsZero() {
			total := size.Total()
			usage.Counted, usage.CountedMsAgo = true, uint64(time.Since(size.CountedAt).Milliseconds())
			usage.Keys, usage.StorageBytes = total.Keys, total.Bytes
		}
		state.Namespaces = append(state.Namespaces, usage)
	}
}
