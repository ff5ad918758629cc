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

// beginChildren starts a split's child shards from the data that was copied for them. It runs once the parent has
// applied EndShard, the entry that completes the split (S14).
//
// Each child is created like any replica, with a synced write. That sync also makes the parent's EndShard and the
// child's data durable, because the engine recovers batches in order.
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
	// Start the child shard only if it is still in phaseBuilding, waiting for the data copied from its parent. In any
	// other phase it may already have run and modified that data.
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
		if h := s.lifecycleOf(ident.ShardID(record.Parent)).running; h != nil {
			f.warm = h.raft.IsWarm()
		}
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

// childBegun is called when the child of a split has started from its local copy of the parent's data. It makes the
// child elect a leader without waiting for an election timeout.
func (ws *workerSplits) childBegun(h *replicaHandle) {
	ws.store.metrics.splits.begun.Inc()
	ws.store.log.Info("began the child of a split", "shard", h.shard, "parent", h.row.Parent, "replica", h.raft.Identity().Peer)
	if ws.worker.checkPermit(h) {
		h.raft.ElectEarly()
		ws.worker.touch(h)
	}
}

// copyHold limits how long a split's child waits for this store's replica of the parent to complete the split. The
// child gives up once the parent has applied no entry for Config.CopyHold. Store.mu guards the fields.
type copyHold struct {
	applied uint64
	sinceMs uint64
	begun   bool
}

// holdsCopy reports whether a split's child should keep waiting to start from its local copy of the parent's data
// (S17). The caller holds s.mu.
//
// The copy becomes usable when this store's replica of the parent applies EndShard. That usually happens soon. A child
// that gives up waiting needs a snapshot from another store, which takes minutes.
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
