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

// The type "outage" measures how long each shard is unavailable after the benchmark kills or stops a store. It
// collects the results of test writes, which the benchmark sends to every shard continuously.
type outage struct {
	mu sync.Mutex
	// The field "began" is when the store was sent SIGKILL or SIGTERM. The field "dead" is when its exit was seen,
	// and is zero until then.
	began, dead time.Time
	// The map "first" holds the recovery time of each shard. The time starts when the benchmark sends SIGKILL or
	// SIGTERM to a store. It ends with the shard's first successful write. Only writes sent after the store's exit
	// count.
	first map[ident.ShardID]time.Duration
	// The map "slowest" holds each shard's highest write latency during the outage. A write counts if it ended after
	// the benchmark sent SIGKILL or SIGTERM to a store.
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

// The method "back" reports whether all the given shards have recovered from the loss of a store. A shard has
// recovered once it accepts a write after the store's exit.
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

// The method "end" returns the downtimes caused by one store's outage. "led" lists the shards that the store was
// leading.
//   - After a kill, a shard's downtime lasts until its first successful write.
//   - After a graceful stop ("planned" is true), a shard's downtime is the latency of its slowest write.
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

// probe tests a shard's availability, by writing one of its keys repeatedly until ctx ends. During a failover, it
// records the result of each write in r.outage.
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

// afterError is the pause before a failed write is repeated. A longer pause would make the measured end of an outage
// less precise.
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
