package cuts

import (
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/kvnode/store/refusal"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/engine"
)

// readSnapshotID has an owner that is not zero, so no request for a cut reaches a snapshot, nor the reverse (B32).
type readSnapshotID struct{ owner, cut uint64 }

func idOf(ask *kvpb.CutStepRequest) readSnapshotID { return readSnapshotID{ask.Owner, ask.Cut} }

// readSnapshotTable holds the pins of clients' snapshots (B33). All workers share it, so that one request reads, renews or
// releases all shards that the store has of a snapshot.
type readSnapshotTable struct {
	service *Service

	mu      sync.Mutex
	byID    map[readSnapshotID]*readSnapshot
	byOwner map[uint64]int
}

// readSnapshot is in the table while it has a pin or a [readSnapshotAttempt].
type readSnapshot struct {
	pins          map[ident.ShardID]*Pin
	attempts      int
	idleMs, endMs uint64
}

// begin admits an attempt, which counts against the allowance until end.
func (t *readSnapshotTable) begin(id readSnapshotID, shard ident.ShardID) *kvpb.ErrorDetail {
	t.mu.Lock()
	defer t.mu.Unlock()
	c, s := &t.service.config, t.byID[id]
	switch {
	case c.DiskTight():
		return refusal.New(kvpb.Reason_REASON_QUOTA_EXCEEDED, shard,
			"the disk of store %v is almost full, and a snapshot keeps old values on it: see miructl cluster health", c.Store)
	case s != nil:
	case t.byOwner[id.owner] >= maxSnapshotsPerOwner:
		return refusal.New(kvpb.Reason_REASON_QUOTA_EXCEEDED, shard,
			"this user or namespace has %d snapshots on store %v, the maximum: close each one after its last read", maxSnapshotsPerOwner, c.Store)
	case len(t.byID) >= maxSnapshots:
		return refusal.New(kvpb.Reason_REASON_QUOTA_EXCEEDED, shard, "store %v has %d snapshots, its maximum: try again later", c.Store, maxSnapshots)
	default:
		s = &readSnapshot{pins: map[ident.ShardID]*Pin{}, endMs: t.service.after(c.SnapshotLifetime)}
		t.byID[id] = s
		t.byOwner[id.owner]++
		t.service.metrics.snapshots.Inc()
	}
	s.attempts++
	return nil
}

// keep must be called between begin and end. It returns the pin that an attempt before a lost response has left, or nil.
func (t *readSnapshotTable) keep(id readSnapshotID, p *Pin) (replaced *Pin) {
	t.mu.Lock()
	defer t.mu.Unlock()
	s := t.byID[id]
	replaced, s.pins[p.shard] = s.pins[p.shard], p
	s.idleMs = t.service.after(t.service.config.SnapshotIdle)
	return replaced
}

func (t *readSnapshotTable) end(id readSnapshotID) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.byID[id].attempts--
	t.removeIfEmpty(id)
}

func (t *readSnapshotTable) removeIfEmpty(id readSnapshotID) {
	if s := t.byID[id]; s.attempts+len(s.pins) > 0 {
		return
	}
	delete(t.byID, id)
	t.byOwner[id.owner]--
	if t.byOwner[id.owner] == 0 {
		delete(t.byOwner, id.owner)
	}
	t.service.metrics.snapshots.Dec()
}

// use extends the snapshot's time, and returns the shard's pin with a reference for the caller, or nil.
func (t *readSnapshotTable) use(id readSnapshotID, shard ident.ShardID) *Pin {
	t.mu.Lock()
	defer t.mu.Unlock()
	s := t.byID[id]
	if s == nil || s.pins[shard] == nil {
		return nil
	}
	s.idleMs = t.service.after(t.service.config.SnapshotIdle)
	s.pins[shard].view.Retain()
	return s.pins[shard]
}

// drop releases the pins of one snapshot.
func (t *readSnapshotTable) drop(id readSnapshotID, release func(engine.FixedView)) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.byID[id] != nil {
		t.dropPins(id, release)
	}
}

// dropIf releases the pins of the snapshots that match, and returns the number of those.
func (t *readSnapshotTable) dropIf(match func(*readSnapshot) bool, release func(engine.FixedView)) (dropped int) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for id, s := range t.byID {
		if len(s.pins) > 0 && match(s) {
			dropped++
			t.dropPins(id, release)
		}
	}
	return dropped
}

func (t *readSnapshotTable) dropPins(id readSnapshotID, release func(engine.FixedView)) {
	s := t.byID[id]
	for _, shard := range slices.Sorted(maps.Keys(s.pins)) {
		release(s.pins[shard].view)
	}
	clear(s.pins)
	t.removeIfEmpty(id)
}

// UseReadSnapshot returns a pin of a client's snapshot, or nil, and extends the snapshot's time. The caller must release
// Pin.FixedView.
func (s *Service) UseReadSnapshot(shard ident.ShardID, owner, cut uint64) *Pin {
	return s.snapshots.use(readSnapshotID{owner, cut}, shard)
}

func (s *Service) noSnapshot(shard ident.ShardID) *kvpb.ErrorDetail {
	return s.Lost(shard, "the snapshot has ended: it was released, was not read for about %v, or is older than %v, "+
		"or store %v has restarted or is short of disk space; take another one",
		s.config.SnapshotIdle.Truncate(10*time.Second), s.config.SnapshotLifetime, s.config.Store)
}

// handleSnapshot is Worker.Step for a request that has an owner.
func (w *Worker) handleSnapshot(shard ident.ShardID, r *Replica, request Request, ask *kvpb.CutStepRequest) {
	s, id := w.service, idOf(ask)
	switch ask.Step {
	case stepDrain, stepMark, stepPin, stepConfirm, stepTake:
		w.stepSnapshot(r, request, ask, func() *kvpb.ErrorDetail {
			return s.Lost(shard, "shard %v has stopped waiting for the snapshot, or has another leader", shard)
		})
	case kvpb.CutStep_CUT_STEP_RENEW:
		p := s.snapshots.use(id, shard)
		if p == nil {
			request.Refuse(s.noSnapshot(shard))
			return
		}
		w.release(p.view)
		request.Respond(s.response(&kvpb.CutStepResponse{}))
	case kvpb.CutStep_CUT_STEP_RELEASE:
		if a := r.readSnapshotAttemptOf(id); a != nil {
			a.end(s.Lost(shard, "the snapshot was released"))
		}
		s.snapshots.drop(id, w.release)
		request.Respond(s.response(&kvpb.CutStepResponse{}))
	default:
		request.Refuse(unknownStep(shard, ask.Step))
	}
}

func (w *Worker) tickSnapshots() {
	s, now := w.service, w.service.config.Elapsed()
	for _, r := range w.snapshotting {
		for _, a := range r.readSnapshotAttempts {
			a.tick(now)
		}
	}
	cause, isOver := "expired", func(s *readSnapshot) bool { return min(s.idleMs, s.endMs) <= now }
	if s.config.DiskTight() {
		cause, isOver = "disk_low", func(*readSnapshot) bool { return true }
	}
	if lost := s.snapshots.dropIf(isOver, w.release); lost > 0 {
		s.metrics.snapshotsLost.WithLabelValues(cause).Add(float64(lost))
	}
}

func (w *Worker) closeSnapshots() {
	for _, r := range w.snapshotting {
		for _, a := range r.readSnapshotAttempts {
			a.end(refusal.ShuttingDown(w.service.config.Store, r.shard))
		}
	}
	w.service.snapshots.dropIf(func(*readSnapshot) bool { return true }, w.release)
}
