package store

import (
	"cmp"
	"maps"
	"slices"
	"strconv"
	"sync/atomic"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/proto/localpb"
	"github.com/miruvor/miruvor/proto/metapb"
)

// assignments says which worker runs each shard. A remainder of the shard's ID would not do: the IDs on a store follow
// patterns, and any factor that they share with the number of workers would leave workers idle.
//
// A shard keeps its worker until the store restarts, even if its replica is removed. So all events of a shard reach
// one worker, in order, and a restart evens out what removals have left. The table has at most one entry for each
// shard that the cluster has ever had.
type assignments struct {
	// byShard is replaced under Store.mu and never changed, so a lookup takes no lock.
	byShard atomic.Pointer[map[ident.ShardID]assignment]
}

type assignment struct {
	worker int
	// leadsFirst says that the shard lists this store first, so that its first leader is here. Leaders do more work
	// than followers, so the two are spread separately.
	leadsFirst bool
}

func (t *assignments) all() map[ident.ShardID]assignment {
	if m := t.byShard.Load(); m != nil {
		return *m
	}
	return nil
}

// workerOf returns the worker of a shard. A shard that the store has never hosted gets one that will refuse its
// requests.
func (s *Store) workerOf(id ident.ShardID) *worker {
	if len(s.workers) == 1 {
		return s.workers[0]
	}
	if a, ok := s.assignments.all()[id]; ok {
		return s.workers[a.worker]
	}
	return s.workers[uint64(id)%uint64(len(s.workers))]
}

// assignWorkers spreads the replicas of the previous boot. Each gets a lifecycle, so that it counts for the next.
func (s *Store) assignWorkers(rows []*localpb.Replica) {
	for _, row := range rows {
		id := ident.ShardID(row.Shard.Id)
		s.assignWorker(row.Shard)
		s.replicas[id] = s.lifecycleOf(id)
	}
}

// assignWorker gives a shard that has no worker to the one with the fewest replicas. It must precede the first event
// of the shard. The caller holds s.mu, or the store has not started.
func (s *Store) assignWorker(row *metapb.Shard) {
	id, assigned := ident.ShardID(row.GetId()), s.assignments.all()
	if _, ok := assigned[id]; ok {
		return
	}
	leadsFirst := slices.Index(row.GetStores(), uint64(s.config.Store)) == 0
	replicas, alike := make([]int, len(s.workers)), make([]int, len(s.workers))
	for hosted := range s.replicas {
		a := assigned[hosted]
		replicas[a.worker]++
		if a.leadsFirst == leadsFirst {
			alike[a.worker]++
		}
	}
	best := 0
	for i := range s.workers {
		if cmp.Or(alike[i]-alike[best], replicas[i]-replicas[best]) < 0 {
			best = i
		}
	}
	next := map[ident.ShardID]assignment{id: {best, leadsFirst}}
	maps.Copy(next, assigned)
	s.assignments.byShard.Store(&next)
}

// registerMetrics shows how evenly the replicas are spread over the workers.
func (w *worker) registerMetrics() {
	gauge := func(name, help string, counts func(*replicaStatus) bool) {
		promauto.With(w.store.config.Metrics).NewGaugeFunc(prometheus.GaugeOpts{
			Namespace: "miruvor", Subsystem: "store", Name: name, Help: help, ConstLabels: prometheus.Labels{"worker": strconv.Itoa(w.index)},
		}, func() float64 { return float64(w.store.countReplicas(w, counts)) })
	}
	gauge("worker_replicas", "Replicas that each worker runs. A restart of the store spreads them evenly.", func(*replicaStatus) bool { return true })
	gauge("worker_leaders", "Shards that each worker leads.", func(r *replicaStatus) bool { return r.Leader == r.Peer })
}

func (s *Store) countReplicas(of *worker, counts func(*replicaStatus) bool) (n int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for id, l := range s.replicas {
		if l.running != nil && s.workerOf(id) == of && counts(l.running.status.Load()) {
			n++
		}
	}
	return n
}
