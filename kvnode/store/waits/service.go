package waits

import (
	"slices"
	"sync/atomic"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/kvnode/store/refusal"
	"github.com/miruvor/miruvor/proto/kvpb"
)

const (
	// maxWaitMs is the longest time that a request may wait for a key to change.
	maxWaitMs = 30_000
	// expiryTicks is how often a worker checks its waiting requests for timeouts: every half second.
	expiryTicks = 10
)

// Config is what the Service needs to know about its store.
type Config struct {
	Store ident.StoreID
	// MaxBytes bounds the memory of all requests that wait for a key to change.
	MaxBytes int64
	// Elapsed is the store's monotonic clock, in milliseconds.
	Elapsed func() uint64
}

// Service counts and limits the requests that wait for a key to change, across all workers of a store.
type Service struct {
	config       Config
	count, bytes atomic.Int64
}

// New returns a Service with no waiting requests. All workers of a store share one Service.
func New(c Config) *Service { return &Service{config: c} }

// Count returns how many requests on this store are waiting for a key to change.
func (s *Service) Count() int64 { return s.count.Load() }

func (s *Service) checkRoom(shard ident.ShardID, bytes int64) *kvpb.ErrorDetail {
	if s.bytes.Load()+bytes > s.config.MaxBytes {
		return refusal.Busy(shard, 500, "blocked commands wait for %d keys on store %v, which takes %d MiB, its maximum",
			s.Count(), s.config.Store, s.config.MaxBytes>>20)
	}
	return nil
}

// Worker tracks the requests that wait for a key to change. Each of the store's worker goroutines has one Worker for
// all its replicas. The Worker ends a wait if it times out, if the replica stops leading, or if the store stops.
type Worker struct {
	service *Service
	// replicas lists the replicas that have waiting requests. A replica stays listed until a tick finds it without
	// any.
	replicas []*Replica
}

// NewWorker returns the state for one worker of the store.
func (s *Service) NewWorker() *Worker { return &Worker{service: s} }

// Tick checks the requests that wait for a key to change. It answers those that have timed out. If a replica no
// longer leads, Tick refuses all requests waiting there. The argument is the worker's tick count.
func (w *Worker) Tick(ticks uint64) {
	for _, r := range w.replicas {
		if d := r.host.CheckLeader(); d != nil {
			r.refuseAll(d)
		} else if ticks%expiryTicks == 0 {
			r.expire(w.service.config.Elapsed())
		}
	}
	w.replicas = slices.DeleteFunc(w.replicas, func(r *Replica) bool {
		r.listed = len(r.byKey) > 0
		if !r.listed {
			r.byKey = nil // free the empty map, because Go maps do not shrink
		}
		return !r.listed
	})
}

// Close refuses all Waits, because the store stops.
func (w *Worker) Close() {
	for _, r := range w.replicas {
		r.refuseAll(refusal.ShuttingDown(w.service.config.Store, r.shard))
	}
}
