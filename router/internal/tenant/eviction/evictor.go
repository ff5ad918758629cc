// Package eviction keeps the namespaces that are caches within their quotas (R58).
//
// The router only decides how much each shard may keep. The shards' leaders choose the victims, because
// they see all reads. The guard calls Shrink for each cache, regularly and whenever its writers need room.
// An Evictor owns the last response of each shard, and the totals that INFO and the reports show.
//
//	to change                                    edit
//	how far below its quota a cache is shrunk    targets.go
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

	"github.com/prometheus/client_golang/prometheus"
	"golang.org/x/sync/errgroup"
	"golang.org/x/sync/singleflight"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/router/internal/api/calls"
	"github.com/miruvor/miruvor/router/internal/request/dispatch"
	"github.com/miruvor/miruvor/router/internal/tenant/guard"
	"github.com/miruvor/miruvor/router/routing/parts"
)

// maxRequests bounds the requests in flight for one namespace.
const maxRequests = 64

var errMoved = errors.New("a shard of the namespace has split")

// Evictor is safe for concurrent use.
type Evictor struct {
	calls   *calls.Runner
	guard   *guard.Guard
	evicted *prometheus.CounterVec
	reports singleflight.Group // by the ID of the namespace

	mu   sync.Mutex
	byID map[uint64]*tally
}

// New returns an Evictor, and registers its metric.
func New(runner *calls.Runner, g *guard.Guard, metrics prometheus.Registerer) *Evictor {
	e := &Evictor{calls: runner, guard: g, byID: map[uint64]*tally{}}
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
	// got is the shard's last response. After err it is that of an earlier call, or nil.
	got *kvpb.EvictResponse
	err error
}

// Shrink implements guard.Shrink. It measures the cache, and asks for one step of eviction if that is over its quota.
// A shard that does not answer counts with its last size, so that the others go on.
func (e *Evictor) Shrink(ctx context.Context, record *pdpb.Namespace) (guard.CacheSize, error) {
	n, quota := guard.NamespaceOf(record), record.Quota
	request := &kvpb.EvictRequest{Prefix: n.Prefix(), IsCache: true, OnlyExpiring: quota.GetEviction() == pdpb.Eviction_EVICTION_VOLATILE_LRU}
	all, err := e.measure(ctx, n, request)
	if err != nil {
		return guard.CacheSize{}, err
	}
	e.askAll(ctx, n, request, setTargets(all, quota, rand.Float64()))
	size := sizeOf(all)
	e.mu.Lock()
	defer e.mu.Unlock()
	e.tallyOf(n).exhausted = size.Exhausted
	return size, nil
}

// Removals counts the keys of any namespace that were evicted or have expired. It asks the shards, and returns
// what it knew before if ctx ends first.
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

// measure asks all shards of a namespace for its size. It fails if none has answered.
func (e *Evictor) measure(ctx context.Context, n guard.Namespace, request *kvpb.EvictRequest) ([]*part, error) {
	table, notReady := e.calls.Dispatcher.Routes()
	if notReady != nil {
		return nil, kvpb.Error(notReady)
	}
	var all []*part
	for _, route := range table.Overlapping(parts.HashesOf(request.Prefix)) {
		all = append(all, &part{pin: parts.PinOf(route)})
	}
	e.recall(n, all)
	e.askAll(ctx, n, request, all)
	if slices.ContainsFunc(all, func(p *part) bool { return errors.Is(p.err, errMoved) }) {
		return e.measure(ctx, n, request) // the routes have its children now
	}
	if slices.ContainsFunc(all, func(p *part) bool { return p.err == nil }) {
		return all, nil
	}
	return nil, all[0].err
}

// recall gives the parts their last responses, and forgets those of other shards.
func (e *Evictor) recall(n guard.Namespace, all []*part) {
	e.mu.Lock()
	defer e.mu.Unlock()
	t, kept := e.tallyOf(n), map[ident.ShardID]*kvpb.EvictResponse{}
	for _, p := range all {
		p.got = t.last[p.pin.Shard]
		kept[p.pin.Shard] = p.got
	}
	t.last = kept
}

func (e *Evictor) askAll(ctx context.Context, n guard.Namespace, request *kvpb.EvictRequest, all []*part) {
	ctx = guard.Trusted(ctx)
	var group errgroup.Group
	group.SetLimit(maxRequests)
	for _, p := range all {
		group.Go(func() error {
			if p.err = e.ask(ctx, request, p); p.err == nil {
				e.note(n, request, p)
			}
			return nil
		})
	}
	_ = group.Wait() // each part has its own error
}

func (e *Evictor) ask(ctx context.Context, request *kvpb.EvictRequest, p *part) error {
	request = &kvpb.EvictRequest{Prefix: request.Prefix, IsCache: request.IsCache, OnlyExpiring: request.OnlyExpiring, Target: p.target}
	responses := make(chan *kvpb.Response, 1)
	e.calls.Dispatcher.StartPinned(ctx, dispatch.Pinned{
		Pin: p.pin, Request: &kvpb.Request{Call: &kvpb.Request_Evict{Evict: request}}, Deadline: e.calls.StepDeadline(ctx),
		Respond: func(r *kvpb.Response) { responses <- r }, Moved: func(*parts.Doubt) { responses <- nil },
	})
	switch r := <-responses; {
	case r == nil:
		return errMoved
	case r.GetError() != nil:
		return kvpb.Error(r.GetError())
	case !r.GetEvict().GetCounted():
		return guard.ErrNoCounters
	default:
		p.got = r.GetEvict()
		return nil
	}
}

func (e *Evictor) note(n guard.Namespace, request *kvpb.EvictRequest, p *part) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.tallyOf(n).add(p.pin.Shard, p.got)
	if request.IsCache {
		e.evicted.WithLabelValues(n.Name).Add(float64(p.got.Evicted))
	}
}

// Status is what a router has learned of a namespace since it started.
type Status struct {
	Evicted, Expired uint64
	// Exhausted says that the last Shrink has found no key that it may evict.
	Exhausted bool
}

// Status asks no shard.
func (e *Evictor) Status(id uint64) Status {
	e.mu.Lock()
	defer e.mu.Unlock()
	t := e.byID[id]
	if t == nil {
		return Status{}
	}
	return Status{t.evicted, t.expired, t.exhausted}
}

// tallyOf needs e.mu. With each new tally it drops those of removed namespaces.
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
