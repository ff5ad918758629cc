package store

import (
	"fmt"
	"time"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/proto/localpb"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/shard/engine"
	"github.com/miruvor/miruvor/shard/fsm"
)

// beginChildren starts the children that are still in phaseBuilding, once their parent has applied EndShard (S14).
// Each child is created like any replica. The sync that records a child as running also makes the parent's end and
// the child's data durable, because the engine recovers batches in order.
func (a *applier) beginChildren(x *split, parent *fsm.Machine) error {
	end := parent.Configuration().End
	ended, err := parseSplit(end.Split)
	if err != nil {
		return err
	}
	if !x.is(ended) {
		return a.failSplit(x, "the shard ended in another attempt")
	}
	if err := a.follow(x, x.track.Backlog()); err != nil {
		return err
	}
	for i, c := range ended.Split.Children {
		if err := a.beginChild(&x.children[i], ended.BegunChild(c, end.At.Index, end.At.Term), parent); err != nil {
			return err
		}
	}
	return nil
}

func (a *applier) beginChild(c *splitChild, record *metapb.Shard, parent *fsm.Machine) error {
	s, id := a.store, ident.ShardID(record.Id)
	// Only a child in phaseBuilding is certain not to have written to its space.
	building := func(l *lifecycle) bool { return l.phase == phaseBuilding && c.space != 0 && !s.stopping }
	due := false
	s.update(id, func(l *lifecycle) { due = building(l) })
	if !due {
		return nil
	}
	f := &creation{row: record, space: c.space, origin: c}
	err := a.commit(false, func(b engine.Batch) (err error) {
		f.state, f.conf, err = parent.Inherit(b, c.space, votersOf(record))
		return err
	})
	if err != nil {
		return err
	}
	s.update(id, func(l *lifecycle) {
		if !building(l) {
			return
		}
		f.catalogue = &localpb.Replica{Shard: record, Peer: l.reserved.Peer, State: localpb.ReplicaState_REPLICA_STATE_RUNNING}
		if !f.conf.Votes(ident.PeerID(l.reserved.Peer)) {
			f.rejoinReason = fmt.Sprintf("it got its replica ID after the split of shard %d was ready", record.Parent)
		}
		s.beginForming(f)
	})
	return nil
}

func votersOf(record *metapb.Shard) (voters []ident.PeerID) {
	for _, m := range record.GetFormation().GetMembers() {
		voters = append(voters, ident.PeerID(m.Id))
	}
	return voters
}

// childBegun starts an early election in the child of a split, once the child runs on its local copy of the parent's
// data.
func (ws *workerSplits) childBegun(h *replicaHandle) {
	ws.store.metrics.splits.begun.Inc()
	ws.store.log.Info("began the child of a split", "shard", h.shard, "parent", h.row.Parent, "replica", h.raft.Identity().Peer)
	if ws.worker.checkPermit(h) {
		h.raft.ElectEarly()
		ws.worker.touch(h)
	}
}

// copyHold belongs to the child of a split that waits for its parent to end. It measures how long the parent's
// replica has made no progress. Store.mu guards it.
type copyHold struct {
	applied uint64
	sinceMs uint64
	begun   bool
}

// holdsCopy reports whether the child of a split should keep waiting for its local copy of the parent's data,
// although it was instructed to start without that copy (S17). Waiting pays because the parent is most likely about
// to apply EndShard, whereas a snapshot would take minutes. The caller holds s.mu.
func (s *Store) holdsCopy(l *lifecycle, promised *metapb.Shard) bool {
	id := ident.ShardID(promised.Parent)
	x, parent := s.splits[id], s.lifecycleOf(id)
	if !promised.FormedBySplit() || x == nil || x.stage != pdpb.SplitStage_SPLIT_STAGE_COPIED ||
		!x.parent.Split.HasChild(promised.Id) {
		return false
	}
	s.fetchEnd(parent, promised)
	var applied uint64
	var ended bool
	now := s.config.Raft.Elapsed()
	switch h, d := parent.running, parent.sealed; {
	case h != nil:
		applied, ended = h.appliedIndex.Load(), h.end.Load() != nil
	case d != nil:
		applied, ended = d.state.Applied.Index, d.conf.End != nil
	default:
		return parent.busy()
	}
	if !l.hold.begun || l.hold.applied != applied {
		l.hold = copyHold{applied: applied, sinceMs: now, begun: true}
	}
	return ended || time.Duration(now-l.hold.sinceMs)*time.Millisecond < s.config.CopyHold
}
