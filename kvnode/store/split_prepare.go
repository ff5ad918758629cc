package store

import (
	"errors"
	"fmt"

	"google.golang.org/protobuf/proto"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/kvnode/localspace"
	"github.com/miruvor/miruvor/proto/localpb"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/shard/engine"
)

// prepareSplit gives the children of a split their replica IDs (S6).
type prepareSplit struct{ parent *metapb.Shard }

// prepare handles the instruction PrepareSplit. It does nothing until the children of any earlier attempt have been
// discarded.
func (s *Store) prepare(l *lifecycle, parent *metapb.Shard) {
	if localspace.CheckSplit(parent) == nil && s.mayPrepare(l, parent) {
		s.workerOf(l.shard).applier.jobs.post(job{task: prepareSplit{proto.CloneOf(parent)}})
	}
}

// mayPrepare reports whether this store can prepare to split a shard. Its replica must be running in the generation
// that "parent" names, and must not be in another split. The caller holds s.mu.
func (s *Store) mayPrepare(l *lifecycle, parent *metapb.Shard) bool {
	h := l.running
	return !s.stopping && l.phase == phaseRunning && h.row.Generation == parent.Generation && h.end.Load() == nil && s.splits[l.shard] == nil
}

func (t prepareSplit) execute(a *applier) bool {
	if err := a.prepare(&split{parent: t.parent, stage: pdpb.SplitStage_SPLIT_STAGE_PREPARED}); err != nil {
		a.store.fault(fmt.Sprintf("prepare the split of shard %d", t.parent.Id), err)
		return false
	}
	return true
}

func (a *applier) prepare(x *split) error {
	s := a.store
	s.update(x.id(), func(l *lifecycle) {
		if s.mayPrepare(l, x.parent) {
			x.parentSpace = l.running.machine.Space()
		}
	})
	if x.parentSpace == 0 {
		return nil
	}
	err := s.checkRoom()
	if err == nil {
		x.trackSpace, err = s.config.Engine.CreateSpace()
	}
	if errors.Is(err, engine.ErrSpaceLimit) {
		s.refuseSplit(x, fmt.Sprintf("it has no room for %d more replicas under --max-replicas", splitSpaces))
		return nil
	}
	if err != nil {
		return err
	}
	rows := s.reserveChildren(x)
	if rows == nil {
		s.refuseSplit(x, "it already has a replica under the ID of a child")
		return a.dropOwned(&x.trackSpace)
	}
	x.record = &localpb.Split{Parent: x.parent, TrackSpace: uint32(x.trackSpace)}
	err = a.commit(true, func(b engine.Batch) error {
		localspace.PutSplit(b, x.record)
		for _, row := range rows {
			localspace.PutReplica(b, row)
		}
		return nil
	})
	if err != nil {
		return err
	}
	a.addSplit(x)
	for _, row := range rows {
		s.update(ident.ShardID(row.Shard.Id), func(l *lifecycle) {
			l.reserved = row
			s.become(l, phaseBuilding)
		})
	}
	s.changed()
	return nil
}

// checkRoom fails if a split would exceed MaxReplicas, the limit on the engine's spaces. The engine cannot be relied
// on here: it does not check the limit for bulk imports, which create the children's spaces.
func (s *Store) checkRoom() error {
	if most := s.config.MaxReplicas; most > 0 && len(s.config.Engine.Spaces())-1+splitSpaces > most {
		return engine.ErrSpaceLimit
	}
	return nil
}

// reserveChildren assigns replica IDs to the children of a split, and returns the replica records that the caller
// must persist. It returns nil if this store already has a replica of either child.
func (s *Store) reserveChildren(x *split) (rows []*localpb.Replica) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.lifecycleOf(x.childID(0)).phase != phaseAbsent || s.lifecycleOf(x.childID(1)).phase != phaseAbsent {
		return nil
	}
	for i, c := range x.parent.Split.Children {
		child := x.parent.PlannedChild(c)
		s.assignWorker(child)
		s.become(s.lifecycleOf(x.childID(i)), phaseReserving)
		rows = append(rows, &localpb.Replica{
			Shard: child, Peer: uint64(s.newReplicaID()), State: localpb.ReplicaState_REPLICA_STATE_BUILDING,
		})
	}
	return rows
}

// refuseSplit reports an attempt to split as failed. The refusal is not stored, so a restart forgets it.
func (s *Store) refuseSplit(x *split, reason string) {
	s.log.Warn("refused to split a shard", "shard", x.id(), "cause", reason)
	s.mu.Lock()
	s.refusedSplits[x.id()] = &pdpb.SplitReport{Child: uint64(x.childID(0)), Stage: pdpb.SplitStage_SPLIT_STAGE_FAILED, Reason: reason}
	s.mu.Unlock()
	s.changed()
}
