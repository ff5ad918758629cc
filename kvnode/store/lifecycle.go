package store

import (
	"slices"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/process/invariant"
	"github.com/miruvor/miruvor/proto/localpb"
)

// phase is the state of a replica's lifecycle on this store.
type phase string

const (
	phaseAbsent    phase = "absent"
	phaseReserving phase = "reserving" // the replica's ID is being persisted
	phaseReserved  phase = "reserved"  // the replica has no data, and an ID that Raft has never used
	phaseBuilding  phase = "building"  // the replica is a split's child, and waits for a copy of the parent's data (S6)
	phaseForming   phase = "forming"   // the replica's log and space are being created
	phaseRunning   phase = "running"   // a worker drives the replica
	// In phaseSealing, the store is writing the replica's seal (R19), or adding data to the sealed replica. That data
	// comes from another store's journal (R61), or from the parent of a split.
	phaseSealing  phase = "sealing"
	phaseSealed   phase = "sealed"   // the replica is stopped, and may wait for a snapshot (R20)
	phaseDropping phase = "dropping" // the store's record of the replica, and its space, are being removed
)

// transitions lists the phases that may follow each phase (S2).
var transitions = map[phase][]phase{
	phaseAbsent:    {phaseReserving, phaseForming, phaseSealing},
	phaseReserving: {phaseReserved, phaseBuilding},
	phaseBuilding:  {phaseForming, phaseSealing, phaseDropping},
	phaseReserved:  {phaseForming, phaseSealing, phaseDropping},
	phaseForming:   {phaseRunning, phaseAbsent, phaseReserved, phaseBuilding, phaseSealed}, // a failure restores the previous phase
	phaseRunning:   {phaseSealing, phaseDropping},
	// A replica goes from phaseSealing to phaseDropping if an earlier Discard instruction reaches the worker before
	// the request to seal does.
	phaseSealing:  {phaseSealed, phaseDropping},
	phaseSealed:   {phaseReserving, phaseForming, phaseSealing, phaseDropping},
	phaseDropping: {phaseAbsent},
}

// lifecycle is the store's record of its replica of one shard (S1). Store.mu
// guards it.
type lifecycle struct {
	shard           ident.ShardID
	phase, previous phase
	reported
	// request is set while a sealed replica waits for a snapshot.
	request *snapshotRequest
	// incoming is the snapshot being received. It may still be set after the replica has been removed.
	incoming *incomingSnapshot
	shortage shortage
	// These fields are used only if the shard is the child of a split.
	//
	// "hold" limits how long the child waits for this store's replica of the parent to complete the split.
	//
	// "rescuing" is true while the child's data is being restored from the parent, because no reachable store has
	// that data.
	hold     copyHold
	rescuing bool
}

// reported is what the store tells the placement driver about a replica; at most one field is set. A new phase is
// reported only once it is durable (S3). While a change is being written, the fields still describe the previous
// phase, or are all nil.
type reported struct {
	// reserved is the record of a replica that has an ID but has not started. It is set in phaseReserved and
	// phaseBuilding.
	reserved *localpb.Replica
	running  *replicaHandle
	sealed   *sealedReplica
}

// busy reports whether the replica is in a transitional phase, which ends when a write to the disk has completed.
func (l *lifecycle) busy() bool {
	return l.phase == phaseReserving || l.phase == phaseForming || l.phase == phaseSealing || l.phase == phaseDropping
}

// lifecycleOf returns the lifecycle state of this store's replica of a shard. If there is no replica, it returns a
// new value, which is added to Store.replicas only when its phase changes. The caller holds s.mu.
func (s *Store) lifecycleOf(id ident.ShardID) *lifecycle {
	if l := s.replicas[id]; l != nil {
		return l
	}
	return &lifecycle{shard: id, phase: phaseAbsent}
}

// The caller holds s.mu.
func (s *Store) become(l *lifecycle, next phase) {
	invariant.True(slices.Contains(transitions[l.phase], next), "the replica of shard %v is %s and cannot become %s", l.shard, l.phase, next)
	l.previous, l.phase = l.phase, next
	s.replicas[l.shard] = l
	s.prune(l)
}

// prune forgets a shard's lifecycle record if there is neither a replica nor an incoming snapshot. The caller holds
// s.mu.
func (s *Store) prune(l *lifecycle) {
	if l.phase == phaseAbsent && l.incoming == nil {
		delete(s.replicas, l.shard)
		delete(s.refusedSplits, l.shard)
	}
}

// setRequest makes a sealed replica wait for a snapshot. A nil request ends the wait. The caller holds s.mu.
func (s *Store) setRequest(l *lifecycle, x *snapshotRequest) {
	if l.request != nil {
		s.requestCount--
	}
	l.request = x
	if x != nil {
		s.requestCount++
	}
}

// update calls the given function with the lifecycle state of a shard's replica, while holding s.mu.
func (s *Store) update(id ident.ShardID, change func(*lifecycle)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	change(s.lifecycleOf(id))
}

// phaseReached reports that a replica's new lifecycle phase has been synced to disk.
type phaseReached struct {
	shard ident.ShardID
	phase phase
	reported
}

func (e phaseReached) handle(w *worker) {
	if e.phase == phaseAbsent {
		delete(w.repairs.byShard, e.shard)
	}
	w.store.update(e.shard, func(l *lifecycle) {
		l.reported = e.reported
		w.store.setRequest(l, nil)
		w.store.become(l, e.phase)
	})
	w.store.changed()
}
