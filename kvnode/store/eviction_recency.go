package store

import (
	"maps"
	"sync"
	"sync/atomic"

	"github.com/miruvor/miruvor/internal/keyspace"
	"github.com/miruvor/miruvor/kvnode/lru"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/collection"
)

// recency tracks when each key was last used, so that eviction can choose idle keys (R57). It is safe for concurrent
// use.
//
// It covers only the namespaces for which routers send Evict requests. Without such namespaces it allocates no table,
// and costs each request one atomic load.
type recency struct {
	// current lists the namespaces that evict keys, and is nil if there are none. Replacing it requires the mutex.
	current atomic.Pointer[trackedCaches]

	mu      sync.Mutex
	namedMs map[string]uint64 // namedMs has the time of the last Evict request for each namespace, by prefix.
}

// trackedCaches holds the namespaces that evict keys, and a table of when their keys were last used. It is immutable,
// apart from the contents of the table.
type trackedCaches struct {
	prefixes map[string]uint64 // the key prefixes of the namespaces that evict keys; the values are ignored
	table    *lru.Table
}

// track starts or continues to record when a namespace's keys are used. The recording stops if track is not called
// again for this prefix within cacheLeaseMs. The result is the table of recorded times.
func (r *recency) track(prefix []byte, nowMs uint64, tableBytes int) *lru.Table {
	r.mu.Lock()
	defer r.mu.Unlock()
	current := r.current.Load()
	if current == nil {
		current = &trackedCaches{table: lru.NewTable(tableBytes)}
		r.namedMs = map[string]uint64{}
	}
	if _, known := r.namedMs[string(prefix)]; known {
		r.namedMs[string(prefix)] = nowMs
	} else if len(r.namedMs) < maxTrackedNamespaces {
		r.namedMs[string(prefix)] = nowMs
		r.current.Store(&trackedCaches{maps.Clone(r.namedMs), current.table})
	}
	return current.table
}

// dropLapsed stops tracking the namespaces that have had no Evict request for cacheLeaseMs. If no namespace is left,
// it frees the table of recently used keys.
func (r *recency) dropLapsed(nowMs uint64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	maps.DeleteFunc(r.namedMs, func(_ string, namedMs uint64) bool { return namedMs+cacheLeaseMs < nowMs })
	switch current := r.current.Load(); {
	case len(r.namedMs) == 0:
		r.current.Store(nil)
	case len(r.namedMs) < len(current.prefixes):
		r.current.Store(&trackedCaches{maps.Clone(r.namedMs), current.table})
	}
}

// noteUses marks the keys of an admitted request as recently used. Scans and backups do not count as uses.
func (r *recency) noteUses(request *Request, elapsedMs uint64) {
	caches := r.current.Load()
	if caches == nil {
		return
	}
	nowMs := lru.Time(elapsedMs)
	switch call := request.Call.Call.(type) {
	case *kvpb.Request_Get:
		if !call.Get.GetNoTouch() && !measures(call.Get.GetOp()) {
			caches.touch(call.Get.GetKey(), nowMs)
		}
	case *kvpb.Request_FetchNodes:
		caches.touch(call.FetchNodes.GetKey(), nowMs)
	case *kvpb.Request_Fetch:
		for _, key := range call.Fetch.GetKeys() {
			caches.touch(key, nowMs)
		}
	}
	if request.proposal == nil {
		return
	}
	for key := range request.proposal.Command.Accesses() {
		caches.touch(key, nowMs)
	}
}

// measures reports whether an op only asks for the size of a collection. Such ops are sent, for example, to count
// usage for a quota.
func measures(op []byte) bool {
	if len(op) == 0 {
		return false
	}
	code := collection.CodeOf(op)
	return code == collection.Size || code == collection.Usage || code == collection.Footprint
}

func (c *trackedCaches) touch(key []byte, nowMs uint64) {
	prefix, _, _ := keyspace.CutNamespace(key)
	if _, isCache := c.prefixes[string(prefix)]; isCache {
		c.table.Touch(key, nowMs)
	}
}
