package store

import (
	"fmt"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/miruvor/miruvor/kvnode/localspace"
	"github.com/miruvor/miruvor/proto/localpb"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/shard/engine"
	"github.com/miruvor/miruvor/shard/fsm"
)

// flush adds a state machine's writes to the batch. If the shard is being split, flush also records them for replay
// into the children (S7).
func (a *applier) flush(m *fsm.Machine) error { return a.flushTo(m, a.unsynced.track(a.batch)) }

func (a *applier) flushTo(m *fsm.Machine, batch engine.Batch) error {
	for _, x := range a.splits {
		if x.track != nil && x.parentSpace == m.Space() {
			return x.track.Flush(m, batch)
		}
	}
	return m.Flush(batch)
}

// advanceSplits moves the splits forward after each applied batch. It must run before anything else changes the
// shards of that batch, because a split must copy its shard exactly as of a given log entry.
func (a *applier) advanceSplits(runs []job) bool {
	for _, x := range a.splits {
		if err := a.failSplitOnDamage(x, a.advance(x, runs)); err != nil {
			a.store.fault(fmt.Sprintf("split shard %v", x.id()), err)
			return false
		}
	}
	return true
}

func (a *applier) advance(x *split, runs []job) error {
	// Find the last work item in this batch for the shard being split. Only that item can contain a command that
	// starts or completes the split, because such a command ends its batch (L5).
	var last *job
	for i := range runs {
		if runs[i].replica.shard == x.id() {
			last = &runs[i]
		}
	}
	if last == nil {
		return nil
	}
	m := last.replica.machine
	if last.run.Marked != nil && x.stage == pdpb.SplitStage_SPLIT_STAGE_PREPARED {
		return a.mark(x, m, last.run.Marked)
	}
	if x.track == nil || x.parentSpace != m.Space() {
		return nil
	}
	before := x.backlog.Swap(x.track.Backlog())
	switch backlog := x.track.Backlog(); {
	case x.stage != pdpb.SplitStage_SPLIT_STAGE_COPIED:
	case m.Configuration().End != nil:
		return a.beginChildren(x, m)
	case backlog > uint64(a.batchBytes):
		// The backlog holds the parent's writes that the split's children still lack. Replay twice as many bytes as
		// this batch has added, so that the backlog shrinks under any load (S10). A backlog of at most one batch
		// waits for the next tick instead, which saves a commit.
		return a.follow(x, max(2*(backlog-before), uint64(a.batchBytes)))
	}
	return nil
}

// mark handles Mark, the log entry at which a split starts to copy the parent shard's data. From then on, the
// parent's new writes are collected for replay into the children. If a split attempt has several Mark entries, all
// stores use the first, and so copy the same state (S7).
func (a *applier) mark(x *split, parent *fsm.Machine, value []byte) error {
	marked, err := parseSplit(value)
	if err != nil || !x.is(marked) {
		return err
	}
	if parent.Space() != x.parentSpace {
		// Fail the split, because a snapshot has replaced the parent's data. All stores must start copying at the
		// split's first Mark entry, and the snapshot may have skipped that entry. Starting at a later Mark would copy
		// a different state.
		return a.failSplit(x, "a snapshot replaced its replica")
	}
	j, err := a.export(parent.Space(), cutOf(x.parent), [fsm.Children]bool{true, true})
	if err != nil {
		return a.failSplit(x, "it cannot copy its replica: "+err.Error())
	}
	j.expiries = parent.Expiries()
	index := parent.State().Applied.Index
	j.done = func() error { return a.recordCopy(x, j, index) }
	a.store.setStage(x, pdpb.SplitStage_SPLIT_STAGE_COPYING, func() { x.copying = j })
	a.store.copier.jobs.post(j)
	a.store.log.Info("copying a shard for its split", "shard", x.id(), "children", x.parent.Split.ChildIDs(), "at", index, "bytes", j.size.Bytes)
	return a.store.openTrack(x)
}

// recordCopy records, with a synced write, that a split has copied the parent's data into the children (S8). The
// children still lack the writes that arrived during the copy. The sync makes the list of those writes durable too.
func (a *applier) recordCopy(x *split, j *copyJob, markIndex uint64) error {
	if !slices.Contains(a.splits, x) || x.track == nil {
		return nil
	}
	if j.err != nil {
		a.store.noteDamagedSpace(x.parentSpace, j.err)
		return a.failSplit(x, "it cannot copy its replica: "+j.err.Error())
	}
	record := proto.CloneOf(x.record)
	record.ParentSpace, record.MarkIndex = uint32(x.parentSpace), markIndex
	err := a.commit(true, func(b engine.Batch) error {
		for i, s := range j.copy.Summaries {
			j.copy.Complete(b, i, j.spaces[i])
			record.Copies = append(record.Copies, &localpb.SplitCopy{Space: uint32(j.spaces[i]), Records: s.Records, Expiries: s.Expiries, Sum: s.Sum})
		}
		localspace.PutSplit(b, record)
		return nil
	})
	if err != nil {
		return err
	}
	for i := range x.children {
		x.children[i].space, j.spaces[i] = j.spaces[i], 0
	}
	a.store.setStage(x, pdpb.SplitStage_SPLIT_STAGE_COPIED, func() { x.record = record })
	a.queueReview(x)
	return nil
}

// follow brings the children of a split up to date, by replaying the writes that the parent has applied since the
// copy began (S10). It replays about "limit" bytes at most.
func (a *applier) follow(x *split, limit uint64) error {
	goal := x.track.Backlog() - min(limit, x.track.Backlog())
	for x.track.Backlog() > goal {
		before := x.track.Backlog()
		if err := a.replay(x, int(min(before-goal, maxReplayBytes))); err != nil {
			return err
		}
		x.backlog.Store(x.track.Backlog())
		a.store.metrics.splits.followedBytes.Add(float64(before - x.track.Backlog()))
	}
	return nil
}

func (a *applier) replay(x *split, limit int) error {
	e := a.store.config.Engine
	track, err := e.View(x.trackSpace)
	if err != nil {
		return err
	}
	defer track.Release()
	var children [fsm.Children]engine.View
	for i := range x.children {
		if x.children[i].space == 0 {
			continue
		}
		children[i], err = e.View(x.children[i].space)
		if err != nil {
			return err
		}
		defer children[i].Release()
	}
	return a.commit(false, func(b engine.Batch) error { return x.track.Replay(b, track, cutOf(x.parent), children, limit) })
}
