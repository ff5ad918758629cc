package eviction

import (
	"context"

	"github.com/miruvor/miruvor/internal/keyspace"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/router/internal/tenant/guard"
	"github.com/miruvor/miruvor/shard/keys"
)

// Stores answers for all shards of a namespace with one request to each store. If a method returns false, the Evictor
// asks each shard instead.
type Stores interface {
	// CountCache also makes the stores go on recording the use of the cache's keys.
	CountCache(context.Context, keyspace.Namespace) (keys.Amount, bool)
	ReadRemovals(context.Context, keyspace.Namespace) ([]*kvpb.Removals, bool)
}

// fits returns the size of a cache if the stores find it below its quota. Only eviction needs the size of each shard.
func (e *Evictor) fits(ctx context.Context, n guard.Namespace, quota *pdpb.Quota) (size guard.CacheSize, ok bool) {
	e.mu.Lock()
	t := e.tallyOf(n)
	hopeless := t.evicting || t.hasUnavailable()
	e.mu.Unlock()
	if hopeless {
		return size, false
	}
	ctx, cancel := context.WithTimeout(ctx, sumTimeout)
	defer cancel()
	sum, ok := e.stores.CountCache(ctx, n.Namespace)
	reaches := func(size, limit uint64) bool { return limit > 0 && size >= limit }
	pins, err := e.shardsOf(n.Prefix())
	if !ok || err != nil || reaches(sum.Keys, quota.GetKeys()) || reaches(sum.Bytes, quota.GetStorageBytes()) {
		return size, false
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	clear(t.last)
	t.mean = &kvpb.EvictResponse{Keys: sum.Keys / uint64(len(pins)), Bytes: sum.Bytes / uint64(len(pins))}
	t.exhausted = false
	return guard.CacheSize{Keys: sum.Keys, Bytes: sum.Bytes}, true
}

// tallyRemovals brings a namespace's totals of evicted and expired keys up to date, and reports whether it could.
func (e *Evictor) tallyRemovals(n guard.Namespace) bool {
	e.mu.Lock()
	t := e.tallyOf(n)
	hopeless := t.hasUnavailable()
	e.mu.Unlock()
	if hopeless {
		return false
	}
	removals, ok := e.stores.ReadRemovals(context.Background(), n.Namespace)
	e.mu.Lock()
	defer e.mu.Unlock()
	for _, r := range removals {
		t.add(r)
	}
	return ok
}
