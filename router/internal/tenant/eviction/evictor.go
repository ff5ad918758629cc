// Package eviction keeps the namespaces that are caches within their quotas (R58).
//
// The router decides which shards evict, and how much. The shards' leaders choose the victims, because
// they see all reads. The guard calls Shrink for each cache, regularly and whenever its writers need room.
// An Evictor owns the last response of each shard, and the totals that INFO and the reports show.
//
//	to change                                    edit
//	how far below its quota a cache is shrunk    targets.go
//	when one request to each store is enough     stores.go
//	which shards evict                           coldest.go
//	when writers wait, and when they are refused router/internal/tenant/guard/data_cache.go
//	which keys are evicted                       kvnode/lru
package eviction

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"golang.org/x/sync/errgroup"
	"golang.org/x/sync/singleflight"
	"google.golang.org/protobuf/proto"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/security/access"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/router/internal/api/calls"
	"github.com/miruvor/miruvor/router/internal/tenant/guard"
	"github.com/miruvor/miruvor/router/routing/parts"
)

const (
	// maxRequests bounds how many shards of one namespace are asked concurrently to report their size or to evict
	// keys.
	maxRequests = 64
	// measureTimeout is how long the Evictor waits for a shard to report its part of a namespace's size. It applies
	// when several healthy shards are asked. Writes may wait much longer than this for eviction, so one unavailable
	// shard does not make them fail.
	measureTimeout = 2*time.Second - sumTimeout
	// sumTimeout is how long the Evictor waits for the stores to sum up a cache, before it asks each shard.
	sumTimeout = 250 * time.Millisecond
	// refusedPause is how long the Evictor waits after all shards have refused to evict. Shards refuse if the
	// router's copy of the access policy, which holds the quotas, is outdated. So the wait ends early when a new
	// policy arrives.
	refusedPause = 250 * time.Millisecond
)

// Evictor keeps the namespaces that act as caches within their quotas, by asking their shards to evict keys. It also
// counts the removed keys. It is safe for concurrent use.
type Evictor struct {
	// shardsOf and send are the functions through which the Evictor reaches the cluster. Tests replace them.
	shardsOf func(prefix []byte) ([]parts.Pin, error)
	send     func(context.Context, parts.Pin, *kvpb.EvictRequest) (*kvpb.EvictResponse, error)

	stores  Stores
	guard   *guard.Guard
	evicted *prometheus.CounterVec
	// The field "reports" merges concurrent calls of Evictor.Removals for one namespace, so that they ask the shards
	// only once.
	reports singleflight.Group

	mu   sync.Mutex
	byID map[uint64]*tally
}

// New returns an Evictor, and registers its metric.
func New(runner *calls.Runner, stores Stores, g *guard.Guard, metrics prometheus.Registerer) *Evictor {
	c := cluster{runner}
	e := &Evictor{shardsOf: c.shardsOf, send: c.send, stores: stores, guard: g, byID: map[uint64]*tally{}}
	e.evicted = prometheus.NewCounterVec(prometheus.CounterOpts{
		Name: "miruvor_router_evicted_keys_total", Help: "Keys that were evicted at this router's request, by the name of their namespace.",
	}, []string{"name"})
	metrics.MustRegister(e.evicted)
	return e
}

// part is one shard's part of a namespace.
type part struct {
	pin    parts.Pin
	target *kvpb.EvictTarget
	// got is the shard's last successful response, or nil. It may be outdated if "err" is set.
	got *kvpb.EvictResponse
	err error
	// refusing is true if this shard failed the last time it was asked to evict keys.
	refusing bool
}

// Shrink measures a cache. If the namespace is over its quota, Shrink makes one attempt to evict the excess. It soon
// gives up on an unavailable shard, which would otherwise delay eviction in the other shards. It implements
// guard.Shrink.
func (e *Evictor) Shrink(ctx context.Context, record *pdpb.Namespace) (guard.CacheSize, error) {
	changed := e.guard.Changed()
	// Take the quota from the current access policy, and not from "record", which may be older. The quota must match
	// the policy revision that is sent in the requests below.
	n, policy := guard.NamespaceOf(record), e.guard.Policy()
	// Look up the namespace's quota. If the namespace was removed or no longer evicts keys, leave the quota nil.
	// Nothing is evicted then.
	var quota *pdpb.Quota
	if current := policy.Namespace(n.Name); current.GetId() == n.ID && access.Evicts(current.GetQuota()) {
		quota = current.GetQuota()
	}
	if size, ok := e.fits(ctx, n, quota); ok {
		e.evicted.WithLabelValues(n.Name) // so that the series of a cache exists before its first eviction
		return size, nil
	}
	request := &kvpb.EvictRequest{
		Prefix: n.Prefix(), IsCache: true, OnlyExpiring: quota.GetEviction() == pdpb.Eviction_EVICTION_VOLATILE_LRU, PolicyRevision: policy.Record().Revision,
	}
	all, err := e.measure(ctx, n, request)
	if err != nil {
		return guard.CacheSize{}, err
	}
	evicting := setTargets(all, quota, rand.Float64())
	e.askAll(ctx, n, request, evicting, false)
	if len(evicting) > 0 && !slices.ContainsFunc(evicting, (*part).answered) {
		// If all shards have refused to evict, wait briefly for a new access policy. The policy holds the quotas, and
		// stores refuse requests that are based on an outdated one. Writes that need room keep waiting meanwhile.
		select {
		case <-changed:
		case <-time.After(refusedPause):
		case <-ctx.Done():
		}
	}
	size := sizeOf(all)
	e.mu.Lock()
	defer e.mu.Unlock()
	t := e.tallyOf(n)
	t.exhausted, t.evicting = size.Exhausted, len(evicting) > 0
	return size, nil
}

func (p *part) answered() bool { return p.err == nil }

// Removals returns how many keys of a namespace were evicted, and how many have expired. The namespace need not be a
// cache. If ctx ends before the shards have answered, Removals returns the totals that are known so far.
func (e *Evictor) Removals(ctx context.Context, n guard.Namespace) (evicted, expired uint64) {
	measured := e.reports.DoChan(fmt.Sprint(n.ID), func() (any, error) {
		if e.tallyRemovals(n) {
			return nil, nil
		}
		return e.measure(context.Background(), n, &kvpb.EvictRequest{Prefix: n.Prefix()})
	})
	select {
	case <-measured:
	case <-ctx.Done():
	}
	status := e.Status(n.ID)
	return status.Evicted, status.Expired
}

// measure asks the shards for the size of a namespace. It fails if no shard has answered.
func (e *Evictor) measure(ctx context.Context, n guard.Namespace, request *kvpb.EvictRequest) ([]*part, error) {
	pins, err := e.shardsOf(request.Prefix)
	if err != nil {
		return nil, err
	}
	all, asked := e.recall(n, pins)
	othersWait := len(asked) > 1
	// Shards that failed last time are normally skipped, so that they do not delay the healthy ones. If there is no
	// healthy shard, ask them all.
	if len(asked) == 0 {
		asked = all
	}
	e.askAll(ctx, n, request, asked, othersWait)
	if slices.ContainsFunc(all, func(p *part) bool { return errors.Is(p.err, errMoved) }) {
		return e.measure(ctx, n, request) // a shard has split, so start over with the new shards
	}
	e.probeUnavailable(ctx, n, request, all)
	if slices.ContainsFunc(all, (*part).answered) {
		return all, nil
	}
	return nil, asked[0].err
}

// recall returns a namespace's shards, each with its last known response and error. "pins" lists the current shards,
// and the Evictor forgets all others.
//
// The second result omits the shards that failed when they were last asked for their size.
func (e *Evictor) recall(n guard.Namespace, pins []parts.Pin) (all, available []*part) {
	e.mu.Lock()
	defer e.mu.Unlock()
	t := e.tallyOf(n)
	last, failures := map[ident.ShardID]*kvpb.EvictResponse{}, map[ident.ShardID]error{}
	for _, pin := range pins {
		p := &part{pin: pin, got: cmp.Or(t.last[pin.Shard], t.mean), err: t.failures[pin.Shard], refusing: t.refusing[pin.Shard]}
		last[pin.Shard], failures[pin.Shard] = p.got, p.err
		all = append(all, p)
		if p.answered() {
			available = append(available, p)
		}
	}
	t.last, t.failures = last, failures
	maps.DeleteFunc(t.refusing, func(shard ident.ShardID, _ bool) bool { return last[shard] == nil })
	maps.DeleteFunc(t.removals, func(shard ident.ShardID, _ *kvpb.Removals) bool {
		_, exists := last[shard]
		return !exists
	})
	return all, available
}

// askAll sends a request to each of the given shards concurrently, and stores each result in the shard's entry. If
// "hurry" is true, the requests time out after measureTimeout.
func (e *Evictor) askAll(ctx context.Context, n guard.Namespace, request *kvpb.EvictRequest, all []*part, hurry bool) {
	var group errgroup.Group
	group.SetLimit(maxRequests)
	for _, p := range all {
		group.Go(func() error {
			if !hurry {
				e.ask(ctx, n, request, p)
				return nil
			}
			ctx, cancel := context.WithTimeout(ctx, measureTimeout)
			defer cancel()
			e.ask(ctx, n, request, p)
			return nil
		})
	}
	_ = group.Wait() // always nil, because e.ask stores each shard's error in p.err
}

// ask sends one EvictRequest to the shard of p, and stores the result in p. It also updates the namespace's counts of
// evicted and expired keys.
func (e *Evictor) ask(ctx context.Context, n guard.Namespace, request *kvpb.EvictRequest, p *part) {
	request = proto.CloneOf(request)
	request.Target = p.target
	got, err := e.send(ctx, p.pin, request)
	p.err = err
	e.mu.Lock()
	defer e.mu.Unlock()
	t := e.tallyOf(n)
	// Record the outcome. If p.target is nil, the request only asked for the shard's size, and an error means that
	// the shard is unavailable. If p.target is set, the request asked for eviction, which even an available shard may
	// refuse.
	if p.target == nil && !errors.Is(err, errMoved) {
		t.failures[p.pin.Shard] = err
	}
	if p.target != nil {
		t.refusing[p.pin.Shard] = err != nil
	}
	if err != nil {
		return
	}
	p.got = got
	t.last[p.pin.Shard] = got
	t.add(&kvpb.Removals{Shard: uint64(p.pin.Shard), Term: got.Term, Evicted: got.EvictedInTerm, Expired: got.ExpiredInTerm})
	if request.IsCache {
		e.evicted.WithLabelValues(n.Name).Add(float64(got.Evicted))
	}
}

// probeUnavailable keeps one background request under way to each shard that has failed. Once the shard answers, it
// is included again in the measurements of the namespace's size.
func (e *Evictor) probeUnavailable(ctx context.Context, n guard.Namespace, request *kvpb.EvictRequest, all []*part) {
	e.mu.Lock()
	defer e.mu.Unlock()
	t := e.tallyOf(n)
	for _, p := range all {
		pin := p.pin
		if p.answered() || t.probing[pin.Shard] {
			continue
		}
		t.probing[pin.Shard] = true
		go func() {
			e.ask(ctx, n, request, &part{pin: pin})
			e.mu.Lock()
			defer e.mu.Unlock()
			delete(t.probing, pin.Shard)
		}()
	}
}

// Status holds a namespace's counts of evicted and expired keys, as collected by this router since it started.
type Status struct {
	Evicted, Expired uint64
	// Exhausted says that the last attempt to shrink the namespace found no key that may be evicted.
	Exhausted bool
}

// Status returns a namespace's eviction statistics from the router's memory. It asks no shard.
func (e *Evictor) Status(id uint64) Status {
	e.mu.Lock()
	defer e.mu.Unlock()
	t := e.byID[id]
	if t == nil {
		return Status{}
	}
	return Status{t.evicted, t.expired, t.exhausted}
}

// tallyOf returns the eviction statistics of a namespace, and creates them if needed. When it creates them, it also
// drops the statistics of removed namespaces. The caller must hold e.mu.
func (e *Evictor) tallyOf(n guard.Namespace) *tally {
	if t := e.byID[n.ID]; t != nil {
		return t
	}
	policy := e.guard.Policy()
	maps.DeleteFunc(e.byID, func(id uint64, t *tally) bool {
		removed := policy.Namespace(t.name).GetId() != id
		if removed {
			e.evicted.DeleteLabelValues(t.name)
		}
		return removed
	})
	e.byID[n.ID] = newTally(n.Name)
	return e.byID[n.ID]
}
