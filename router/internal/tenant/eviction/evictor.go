// Package eviction keeps the namespaces that are caches within their quotas (R58).
//
// The router decides which shards evict, and how much. The shards' leaders choose the victims, because
// they see all reads. The guard calls Shrink for each cache, regularly and whenever its writers need room.
// An Evictor owns the last response of each shard, and the totals that INFO and the reports show.
//
//	to change                                    edit
//	how far below its quota a cache is shrunk    targets.go
//	which shards evict                           coldest.go
//	when writers wait, and when they are refused router/internal/tenant/guard/data_cache.go
//	which keys are evicted                       kvnode/lru
package eviction

import (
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
	// maxRequests bounds the requests that one eviction step has in flight for a namespace.
	maxRequests = 64
	// measureTimeout is how long eviction in a cache waits for a shard to report its size. It is well below the time
	// for which a write waits for eviction.
	measureTimeout = 2 * time.Second
	// refusedPause is the wait after an eviction step that no shard has accepted. A new access policy ends the wait
	// early.
	refusedPause = 250 * time.Millisecond
)

// Evictor asks the shards of caches to evict keys, and counts what they remove. It is safe for concurrent use.
type Evictor struct {
	// shardsOf and send are the functions through which the Evictor reaches the cluster. Tests replace them.
	shardsOf func(prefix []byte) ([]parts.Pin, error)
	send     func(context.Context, parts.Pin, *kvpb.EvictRequest) (*kvpb.EvictResponse, error)

	guard   *guard.Guard
	evicted *prometheus.CounterVec
	reports singleflight.Group // lets concurrent calls of Removals share a measurement; keyed by namespace ID

	mu   sync.Mutex
	byID map[uint64]*tally
}

// New returns an Evictor, and registers its metric.
func New(runner *calls.Runner, g *guard.Guard, metrics prometheus.Registerer) *Evictor {
	c := cluster{runner}
	e := &Evictor{shardsOf: c.shardsOf, send: c.send, guard: g, byID: map[uint64]*tally{}}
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
	// got is the shard's last response. If the field err is set, the response is from an earlier call, or nil.
	got *kvpb.EvictResponse
	err error
	// refusing is true if the shard's last request to evict keys has failed.
	refusing bool
}

// Shrink implements guard.Shrink. It measures the cache, and asks for one step of eviction if the cache is over its
// quota. It does not wait long for an unavailable shard, so that the other shards can go on evicting.
func (e *Evictor) Shrink(ctx context.Context, record *pdpb.Namespace) (guard.CacheSize, error) {
	changed := e.guard.Changed()
	// Take the quota from the current policy, whose revision goes into the requests. The argument record may come
	// from an older policy.
	n, policy := guard.NamespaceOf(record), e.guard.Policy()
	var quota *pdpb.Quota // The quota stays nil, meaning no limits, if the namespace was removed or is no longer a cache.
	if current := policy.Namespace(n.Name); current.GetId() == n.ID && access.Evicts(current.GetQuota()) {
		quota = current.GetQuota()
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
		// The stores may have refused because they know a newer policy than this router. Wait briefly for that
		// policy; the cache's writers wait meanwhile.
		select {
		case <-changed:
		case <-time.After(refusedPause):
		case <-ctx.Done():
		}
	}
	size := sizeOf(all)
	e.mu.Lock()
	defer e.mu.Unlock()
	e.tallyOf(n).exhausted = size.Exhausted
	return size, nil
}

func (p *part) answered() bool { return p.err == nil }

// Removals returns how many keys of a namespace were evicted, and how many have expired. The namespace need not be a
// cache. If ctx ends before the shards have answered, Removals returns the totals that are known so far.
func (e *Evictor) Removals(ctx context.Context, n guard.Namespace) (evicted, expired uint64) {
	measured := e.reports.DoChan(fmt.Sprint(n.ID), func() (any, error) {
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
	// Every shard has failed before. Ask them all, because there is no healthy shard that the wait could delay.
	if len(asked) == 0 {
		asked = all
	}
	e.askAll(ctx, n, request, asked, othersWait)
	if slices.ContainsFunc(all, func(p *part) bool { return errors.Is(p.err, errMoved) }) {
		return e.measure(ctx, n, request) // a shard has split, and the routes have its children now
	}
	e.probeUnavailable(ctx, n, request, all)
	if slices.ContainsFunc(all, (*part).answered) {
		return all, nil
	}
	return nil, asked[0].err
}

// recall returns a part for each of the given shards, with that shard's last response. The second result holds only
// the parts whose shards answered last time. The namespace's other shards are forgotten.
func (e *Evictor) recall(n guard.Namespace, pins []parts.Pin) (all, available []*part) {
	e.mu.Lock()
	defer e.mu.Unlock()
	t := e.tallyOf(n)
	last, failures := map[ident.ShardID]*kvpb.EvictResponse{}, map[ident.ShardID]error{}
	for _, pin := range pins {
		p := &part{pin: pin, got: t.last[pin.Shard], err: t.failures[pin.Shard], refusing: t.refusing[pin.Shard]}
		last[pin.Shard], failures[pin.Shard] = p.got, p.err
		all = append(all, p)
		if p.answered() {
			available = append(available, p)
		}
	}
	t.last, t.failures = last, failures
	maps.DeleteFunc(t.refusing, func(shard ident.ShardID, _ bool) bool { return last[shard] == nil })
	return all, available
}

// askAll sends a request to the shard of each part, and stores each result in its part. If the argument hurry is
// true, the requests time out after measureTimeout.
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
	_ = group.Wait() // each part has its own error
}

// ask sends one request to the shard of p. It stores the result in p, and updates the namespace's totals.
func (e *Evictor) ask(ctx context.Context, n guard.Namespace, request *kvpb.EvictRequest, p *part) {
	request = proto.CloneOf(request)
	request.Target = p.target
	got, err := e.send(ctx, p.pin, request)
	p.err = err
	e.mu.Lock()
	defer e.mu.Unlock()
	t := e.tallyOf(n)
	// Only a measurement shows whether the shard is available. An available shard may still refuse to evict.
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
	t.add(p.pin.Shard, got)
	if request.IsCache {
		e.evicted.WithLabelValues(n.Name).Add(float64(got.Evicted))
	}
}

// probeUnavailable keeps one background request under way to each shard that has failed. Once the shard answers, the
// method measure includes that shard again.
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

// Status holds what the router has learned about a namespace since the router started.
type Status struct {
	Evicted, Expired uint64
	// Exhausted says that the last Shrink has found no key that it may evict.
	Exhausted bool
}

// Status returns what the router already knows of a namespace, without asking any shard.
func (e *Evictor) Status(id uint64) Status {
	e.mu.Lock()
	defer e.mu.Unlock()
	t := e.byID[id]
	if t == nil {
		return Status{}
	}
	return Status{t.evicted, t.expired, t.exhausted}
}

// tallyOf returns the tally of a namespace. Whenever it has to create a tally, it drops the tallies of removed
// namespaces. The caller must hold e.mu.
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
