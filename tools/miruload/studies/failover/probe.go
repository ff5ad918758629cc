package failover

import (
	"context"
	"fmt"
	"maps"
	"sync"
	"time"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/shard/partition"
	"github.com/miruvor/miruvor/tools/miruload/runner"
	"github.com/miruvor/miruvor/tools/miruload/target"
)

// outage collects the results of the probe writes, which are sent to each shard continuously, while a store is down.
type outage struct {
	mu sync.Mutex
	// began is when the signal was sent to the store. The field dead is when the store's exit was seen, or zero
	// before that.
	began, dead time.Time
	// first has, for each shard, the time from signalling the store until a write has succeeded again. Only writes
	// that began after the store's exit count.
	first map[ident.ShardID]time.Duration
	// slowest has, for each shard, the latency of the slowest write that ended after the store was signalled.
	slowest map[ident.ShardID]time.Duration
	errors  map[string]int64
}

func newOutage() *outage {
	return &outage{
		began: time.Now(),
		first: map[ident.ShardID]time.Duration{}, slowest: map[ident.ShardID]time.Duration{},
		errors: map[string]int64{},
	}
}

// gone records that the store's process has exited.
func (o *outage) gone() {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.dead = time.Now()
}

func (o *outage) acknowledged(shard ident.ShardID, began, ended time.Time) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if ended.After(o.began) {
		o.slowest[shard] = max(o.slowest[shard], ended.Sub(began))
	}
	if _, again := o.first[shard]; again || o.dead.IsZero() || began.Before(o.dead) {
		return
	}
	o.first[shard] = ended.Sub(o.began)
}

func (o *outage) failed(reason string) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.errors[reason]++
}

// back reports whether each of the shards has accepted a write since the store's exit.
func (o *outage) back(shards []ident.ShardID) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	for _, s := range shards {
		if _, ok := o.first[s]; !ok {
			return false
		}
	}
	return true
}

// end returns the length of the outage for each shard that the store led. After a planned stop, that length is the
// latency of the shard's slowest write.
func (o *outage) end(store ident.StoreID, led []ident.ShardID, planned bool) round {
	o.mu.Lock()
	defer o.mu.Unlock()
	one := round{store: store, away: map[ident.ShardID]time.Duration{}, errors: maps.Clone(o.errors)}
	for _, s := range led {
		one.away[s] = o.first[s]
		if planned {
			one.away[s] = o.slowest[s]
		}
	}
	return one
}

// probe writes to one shard until ctx ends.
func (r *run) probe(ctx context.Context, kv target.KV, shard ident.ShardID, key []byte) {
	for n := 0; ctx.Err() == nil; n++ {
		began := time.Now()
		err := put(ctx, kv, key, fmt.Appendf(nil, "%d", n))
		ended := time.Now()
		if ctx.Err() != nil {
			return
		}
		o := r.outage.Load()
		switch {
		case o == nil:
		case err == nil:
			o.acknowledged(shard, began, ended)
		default:
			o.failed(kv.Explain(err).Reason)
		}
		if err != nil && runner.Sleep(ctx, afterError) != nil {
			return
		}
	}
}

// afterError is the backoff after a failed write. An outage cannot be measured more precisely than this.
const afterError = time.Millisecond

func put(ctx context.Context, kv target.KV, key, value []byte) error {
	ctx, cancel := context.WithTimeout(ctx, writeTimeout)
	defer cancel()
	return kv.Put(ctx, key, value)
}

// keyOf returns a key whose hash lies in the given range.
func keyOf(r partition.Range) []byte {
	for n := 0; ; n++ {
		if key := fmt.Appendf(nil, "failover-%d", n); r.Contains(partition.Of(key)) {
			return key
		}
	}
}
