package router

import (
	"context"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"google.golang.org/protobuf/proto"

	"github.com/miruvor/miruvor/internal/keyspace"
	"github.com/miruvor/miruvor/internal/security/access"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/router/internal/redis/resp"
	"github.com/miruvor/miruvor/router/internal/tenant/guard"
	"github.com/miruvor/miruvor/router/internal/tenant/keycount"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/partition"
)

// openKeyCounts creates the component that counts the keys of each namespace. It wraps the methods of r.scanner in
// closures, because r.scanner is not set yet.
func (r *Router) openKeyCounts(*prometheus.Registry) error {
	r.keyCounts = keycount.New(keycount.Config{
		Guard: r.guard, Routes: r.cache, Log: r.config.Log,
		Counters: func(ctx context.Context, namespaces ...keyspace.Namespace) []guard.Counters {
			return r.scanner.ReadCounters(ctx, namespaces...)
		},
		Scan: func(ctx context.Context, s guard.Span, hashes partition.Range, sized bool, visit func(*kvpb.Record) bool) error {
			return r.scanner.Measure(ctx, s, hashes, sized, visit)
		},
		Fetch: func(ctx context.Context, fetch *kvpb.FetchRequest) ([]*kvpb.GetResponse, error) {
			response, err := r.calls.Await(ctx, &kvpb.Request{Call: &kvpb.Request_Fetch{Fetch: fetch}})
			return response.GetFetch().GetRecords(), err
		},
	})
	return nil
}

func (r *Router) lastCounts(namespace uint64) resp.Counts {
	removals := r.evictor.Status(namespace)
	return resp.Counts{Size: r.keyCounts.Last(namespace), Evicted: removals.Evicted, Expired: removals.Expired}
}

// sizeReportedFor is how long a router reports a size that it has counted only for its own clients. By then, the routers
// that count for the cluster have a newer one.
const sizeReportedFor = 15 * time.Second

// reportNamespaces adds the size and traffic of namespaces to a report for the placement driver. It leaves out those of
// which this router knows nothing new, so that the driver's work does not grow with routers times namespaces.
func (r *Router) reportNamespaces(state *pdpb.RouterState, policy *access.Policy) {
	reserved := r.keyCounts.Reserved()
	state.KeyspacesFree, state.KeyspacesBlockedBy = reserved.None, reserved.First
	traffic := r.recorder.NamespaceTraffic(time.Now())
	for _, n := range policy.Record().Namespaces {
		t := traffic[access.NamespaceOf(n)]
		usage := &pdpb.NamespaceUsage{
			Id: n.Id, Throttled: r.guard.Throttles(n.Name),
			ReadsPerSecond: t.GetReadsPerSecond(), WritesPerSecond: t.GetWritesPerSecond(), BytesPerSecond: t.GetBytesPerSecond(),
		}
		size := r.keyCounts.Last(n.Id)
		if !size.CountedAt.IsZero() && (r.guard.CountsForCluster() || time.Since(size.CountedAt) < sizeReportedFor) {
			total := size.Total()
			usage.Counted, usage.CountedMsAgo = true, uint64(time.Since(size.CountedAt).Milliseconds())
			usage.Keys, usage.StorageBytes = total.Keys, total.Bytes
		}
		if n.Etcd {
			r.reportEtcd(usage, n)
		}
		r.guard.AddSpreadReport(usage)
		evictions := r.evictor.Status(n.Id)
		usage.EvictedKeys, usage.EvictionExhausted = evictions.Evicted, evictions.Exhausted
		if proto.Size(usage) > proto.Size(&pdpb.NamespaceUsage{Id: n.Id}) {
			state.Namespaces = append(state.Namespaces, usage)
		}
	}
}

func (r *Router) reportEtcd(usage *pdpb.NamespaceUsage, n *pdpb.Namespace) {
	if state := r.keyCounts.LastEtcd(n.Id); r.guard.CountsForCluster() || state.GetReadMsAgo() < uint64(sizeReportedFor.Milliseconds()) {
		usage.Etcd = state
	}
	if r.etcd != nil {
		usage.EtcdWatches = uint32(r.etcd.Watches(n.Name, n.Id))
	}
}

// markMoved tells the former shard of a namespace that a policy has committed its spreading (G10).
func (r *Router) markMoved(record *pdpb.AccessPolicy) {
	for _, n := range record.GetNamespaces() {
		// A standby has no attempt, and no gates.
		if n.Spread && n.Spreading.GetAttempt() != 0 && !n.Removing {
			r.dispatcher.MarkMoved(&kvpb.Gate{
				Prefix: access.NamespaceOf(n).OtherLayout().Prefix(), Kind: kvpb.GateKind_GATE_KIND_MOVED,
				Epoch: command.GateEpoch(n.Spreading.Revision, command.MovedEpoch), NamespaceId: n.Id,
			})
		}
	}
}
