package load

import (
	"context"
	"time"

	"github.com/miruvor/miruvor/internal/keyspace"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/loadpb"
	"github.com/miruvor/miruvor/router/internal/tenant/guard"
)

// countWait is how long CountNamespace waits for a namespace's current size, before it returns the last known size.
const countWait = 3 * time.Second

// CountNamespace returns the number of keys and bytes in a namespace. The caller must be allowed to read the whole
// namespace, or to monitor the cluster.
func (s *Service) CountNamespace(ctx context.Context, r *loadpb.CountNamespaceRequest) (*loadpb.CountNamespaceResponse, error) {
	const action = "count_namespace"
	caller := s.callerOf(ctx)
	viewer, refusal := caller.View(action)
	if refusal == nil && !viewer.SeesCluster() {
		refusal = caller.Charge(func() (string, int, int) { return action, 1, 0 })
	}
	if refusal != nil {
		return nil, kvpb.Error(refusal)
	}
	record := s.config.Guard.Policy().Namespace(r.Name)
	n := guard.NamespaceOf(record)
	if record == nil || !viewer.SeesKey(n.Prefix(), true) {
		// Check the permission first, so that an unauthorized caller cannot learn whether the namespace exists.
		if refusal := caller.AuthorizeMonitor(action); refusal != nil {
			return nil, kvpb.Error(refusal)
		}
	}
	if record == nil {
		return nil, invalid("namespace %.64q does not exist: see miructl namespace ls", r.Name)
	}
	ctx, cancel := context.WithTimeout(ctx, countWait)
	defer cancel()
	size := s.config.KeyCounts.Size(ctx, n)
	if size.CountedAt.IsZero() {
		return &loadpb.CountNamespaceResponse{}, nil
	}
	response := &loadpb.CountNamespaceResponse{Counted: true, CountedMsAgo: uint64(time.Since(size.CountedAt).Milliseconds())}
	response.Etcd = s.config.KeyCounts.Etcd(ctx, record)
	total := size.Total()
	response.Keys, response.StorageBytes = total.Keys, total.Bytes
	for db, a := range size.Databases {
		if a.Keys > 0 {
			response.Databases = append(response.Databases, &loadpb.DatabaseSize{Database: uint32(db), Keys: a.Keys, ExpiringKeys: a.Expiring, StorageBytes: a.Bytes})
		}
	}
	return response, nil
}

// NamespaceTraffic returns this router's traffic for each namespace.
func (r *Recorder) NamespaceTraffic(now time.Time) map[keyspace.Namespace]*loadpb.Traffic {
	r.mu.Lock()
	defer r.mu.Unlock()
	traffic := map[keyspace.Namespace]*loadpb.Traffic{}
	for _, w := range []*window{&r.previous, &r.current} {
		for n, c := range w.namespaces {
			traffic[n] = sumTraffic(traffic[n], c.over(r.seconds(now)))
		}
	}
	return traffic
}
