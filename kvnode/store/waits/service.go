package waits

import (
	"slices"
	"sync/atomic"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/kvnode/store/refusal"
	"github.com/miruvor/miruvor/proto/kvpb"
)

const (
	// maxWaitMs bounds how long a Wait is held.
	maxWaitMs = 30_000
	// expiryTicks is the interval at which a worker looks at each Wait: half a second.
	expiryTicks = 10
)

// Config describes the store.
type Config struct {
	Store ident.StoreID
	// MaxBytes bounds the memory of all Waits.
	MaxBytes int64
	// Elapsed is the store's monotonic clock, in milliseconds.
	Elapsed func() uint64
}

// Service counts and bounds the Waits of all workers.
type Service struct {
	config       Config
	count, bytes atomic.Int64
}

// New returns the service of a store.
func New(c Config) *Service { return &Service{config: c} }

// Count is the number of Waits that the store holds.
func (s *Service) Count() int64 { return s.count.Load() }

func (s *Service) checkRoom(shard ident.ShardID, bytes int64) *kvpb.ErrorDetail {
	if s.bytes.Load()+bytes > s.config.MaxBytes {
		return refusal.Busy(shard, 500, "blocked commands wait for %d keys on store %v, which takes %d MiB, its maximum",
			s.Count(), s.config.Store, s.config.MaxBytes>>20)
	}
	return nil
}

// Worker ends the Waits that no write answers, for the replicas of one worker of the store.
type Worker struct {
	service  *Service
	replicas []*Replica // the replicas that have had Waits since the last tick
}

// NewWorker returns the state for one worker of the store.
func (s *Service) NewWorker() *Worker { return &Worker{service: s} }

// Tick answers the Waits that have timed out, and refuses the Waits at replicas that no longer lead. The argument is
// the worker's tick count.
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
