package store

import (
	"errors"
	"fmt"
	"slices"
	"sync/atomic"

	"google.golang.org/protobuf/proto"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/kvnode/localspace"
	"github.com/miruvor/miruvor/proto/localpb"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/shard/engine"
	"github.com/miruvor/miruvor/shard/fsm"
)

// split is this store's part in one attempt to split a shard (docs/internals/split.md).
//
// Every store with a replica of the parent shard copies that replica's data into the two child shards. The parent
// keeps serving meanwhile. Its new writes are collected in a separate space, called the track. The steps are:
//
//	prepare  the children get replica IDs, and the track a space       split_prepare.go
//	mark     at the Mark entry the copy and the track both start       split_follow.go
//	copy     the copier writes the data into a space for each child    split_copier.go
//	follow   the track is replayed into those spaces                   split_follow.go
//	begin    at the EndShard entry the children start on them          split_begin.go
//
// The parent's applier owns the split. No other loop writes, replaces or drops the parent's space, so the split needs
// no lock to stay consistent with the parent. The split does not need a running replica, and so survives if the
// parent is sealed.
//
// A child is "building" while it waits for its copy. During that time, the child has only a persisted replica ID, and
// its space belongs to the split. So the store can seal or discard the child without waiting for the applier, which
// drops the space later. The split is over when no child is building any more.
//
// Invariants:
//
//   - Once the copy is complete, the children's spaces plus the track are exactly the parent's keys, expiry index and
//     history of changes, after every batch and so after any crash.
//   - The copy is valid only while the track's and the parent's space exist. Spaces are never reused, so a snapshot
//     that replaces the parent invalidates the copy without any further write.
//   - A child's space is dropped only after the store has durably recorded that the child is not building, or after
//     the track's space is dropped. So a restart never finds a building child with half a copy.
type split struct {
	parent *metapb.Shard // the metadata of the shard being split, as it was when the split was prepared

	// track collects the writes that the parent shard applies from the start of the copy until the split ends. It is
	// nil before the copy starts, and after a failure. The applier owns this group of fields.
	track                   *fsm.Track
	trackSpace, parentSpace engine.Space
	children                [fsm.Children]splitChild
	// reviewQueued is set while the applier's queue has a reviewSplit task. Any goroutine that queues the task sets the
	// flag.
	reviewQueued atomic.Bool

	// Written by the applier under Store.mu.
	stage   pdpb.SplitStage
	reason  string // why the split has failed
	record  *localpb.Split
	copying *copyJob

	// backlog is the size of the writes that the parent has applied since the copy began, and that the children still
	// lack.
	backlog atomic.Uint64
}

// splitChild is one of the two new shards that a split creates.
type splitChild struct {
	// space holds the child's copy of the data. It is zero before the copy is complete, and again once the space is
	// handed to the child or dropped.
	space engine.Space
	// begun is set by the child's worker once the store has durably recorded that the space belongs to the child.
	begun atomic.Bool
}

// splitSpaces is how many spaces a split needs: one for each child, and one for the writes that the parent applies
// during the copy.
const splitSpaces = fsm.Children + 1

func (x *split) id() ident.ShardID { return ident.ShardID(x.parent.Id) }

func (x *split) childID(i int) ident.ShardID { return ident.ShardID(x.parent.Split.Children[i].Shard) }

// is reports whether the given shard metadata describes the same split attempt as x.
func (x *split) is(parent *metapb.Shard) bool {
	return parent.GetSplit().HasChild(uint64(x.childID(0)))
}

func cutOf(parent *metapb.Shard) fsm.Cut {
	return fsm.Cut(parent.Split.Children[0].GetRange().GetLast())
}

// parseSplit decodes the metadata of a shard that is being split. The value comes from one of the split's log
// commands, Mark or EndShard.
func parseSplit(value []byte) (*metapb.Shard, error) {
	parent := &metapb.Shard{}
	if err := proto.Unmarshal(value, parent); err != nil {
		return nil, fmt.Errorf("the description of a split: %w", err)
	}
	return parent, localspace.CheckSplit(parent)
}

// addSplit hands a split to this applier, and includes it in the store's reports.
func (a *applier) addSplit(x *split) {
	a.splits = append(a.splits, x)
	a.store.mu.Lock()
	defer a.store.mu.Unlock()
	a.store.splits[x.id()] = x
	delete(a.store.refusedSplits, x.id())
	a.splitCount.Add(1)
}

// setStage sets the stage that a split reports, and runs the callback under the same lock.
func (s *Store) setStage(x *split, stage pdpb.SplitStage, change func()) {
	s.mu.Lock()
	x.stage = stage
	change()
	s.mu.Unlock()
	s.changed()
}

// workerSplits does the parts of a shard split that involve Raft, such as proposing its log entries. The applier does
// the rest.
type workerSplits struct{ feature }

// review asks this worker's applier to take the next step of each of its splits. It runs at each tick.
func (ws *workerSplits) review() {
	if ws.worker.applier.splitCount.Load() == 0 {
		return
	}
	ws.store.mu.Lock()
	defer ws.store.mu.Unlock()
	for _, x := range ws.store.sortedSplits() {
		if ws.store.workerOf(x.id()) == ws.worker {
			ws.worker.applier.queueReview(x)
		}
	}
}

func (a *applier) queueReview(x *split) {
	if x.reviewQueued.CompareAndSwap(false, true) {
		a.jobs.post(job{task: reviewSplit{x}})
	}
}

// reviewSplit is the applier's task that takes the next step of a split. It derives that step from the persisted
// state of the replicas, and from the spaces that exist. So no special code is needed to continue after a restart, or
// after the creation of a child has failed.
type reviewSplit struct{ *split }

func (t reviewSplit) execute(a *applier) bool {
	t.reviewQueued.Store(false)
	if !slices.Contains(a.splits, t.split) {
		return true
	}
	if err := a.failSplitOnDamage(t.split, a.review(t.split)); err != nil {
		a.store.fault(fmt.Sprintf("split shard %v", t.id()), err)
		return false
	}
	return true
}

func (a *applier) review(x *split) error {
	building, err := a.releaseChildren(x)
	if err != nil {
		return err
	}
	if !building {
		return a.finishSplit(x)
	}
	if x.stage == pdpb.SplitStage_SPLIT_STAGE_FAILED {
		return nil
	}
	if x.stage != pdpb.SplitStage_SPLIT_STAGE_COPIED && a.store.diskLow.Load() {
		// Give up the split without waiting for the placement driver, which may be unreachable. Copying the shard's
		// data would otherwise fill the disk until the store stops.
		return a.failSplit(x, "its disk is almost full")
	}
	view, err := a.store.config.Engine.View(x.parentSpace)
	if errors.Is(err, engine.ErrNoSpace) {
		// A missing space means that a snapshot has replaced the parent's data. Fail the split, even if copying has
		// not begun. All stores must start copying at the same log entry, called Mark, and the snapshot may have
		// skipped that entry.
		return a.failSplit(x, "a snapshot replaced its replica")
	}
	if err != nil {
		return err
	}
	state, conf, err := fsm.Load(view)
	parent := fsm.NewMachine(x.id(), 0, view, state, conf)
	defer parent.Close()
	switch {
	case err != nil || x.stage != pdpb.SplitStage_SPLIT_STAGE_COPIED:
		return err
	case conf.End != nil:
		return a.beginChildren(x, parent)
	}
	err = a.follow(x, uint64(a.batchBytes))
	if x.track.Backlog() > 0 {
		a.queueReview(x) // replay the rest later, after the applier's other queued work
	}
	return err
}

// A split owns one space of copied data for each child. releaseChildren gives up these spaces where it can:
//
//   - If the child has started, the space now belongs to the child.
//   - If the child was sealed or discarded, the space is dropped.
//   - If the child may still start, the split keeps the space, and the result "building" is true.
func (a *applier) releaseChildren(x *split) (building bool, err error) {
	for i := range x.children {
		c, waits := &x.children[i], false
		a.store.update(x.childID(i), func(l *lifecycle) { waits = l.phase == phaseBuilding || l.busy() })
		switch {
		case c.begun.Load():
			c.space = 0
		case waits:
			building = true
		default:
			if err := a.dropOwned(&c.space); err != nil {
				return false, err
			}
		}
	}
	return building, nil
}

// dropOwned drops the space that the argument points to, and sets the variable to zero. It does nothing if the
// variable is zero already.
func (a *applier) dropOwned(space *engine.Space) error {
	dropped := *space
	if dropped == 0 {
		return nil
	}
	*space = 0
	return a.store.config.Engine.DropSpace(dropped)
}

// failSplit abandons this store's copy of the data for a split. The children keep their replica IDs until the
// placement driver decides how to go on.
func (a *applier) failSplit(x *split, reason string) error {
	a.store.log.Warn("lost the copy for a split", "shard", x.id(), "cause", reason)
	a.store.metrics.splits.failed.Inc()
	if err := a.stopTracking(x); err != nil {
		return err
	}
	a.store.setStage(x, pdpb.SplitStage_SPLIT_STAGE_FAILED, func() { x.reason = reason })
	return nil
}

// During a split, the parent's new writes are collected for replay into the children. stopTracking ends that, and
// drops the collected writes. It also drops each child's copy of the data, unless the child is starting from that
// copy.
func (a *applier) stopTracking(x *split) error {
	if x.copying != nil {
		x.copying.cancelled.Store(true)
	}
	x.track = nil
	x.backlog.Store(0)
	if err := a.dropOwned(&x.trackSpace); err != nil {
		return err
	}
	for i := range x.children {
		c, forming := &x.children[i], false
		a.store.update(x.childID(i), func(l *lifecycle) { forming = l.phase == phaseForming })
		if forming || c.begun.Load() {
			// Keep the space, because the child is starting from it. If the start fails, releaseChildren drops the
			// space.
			continue
		}
		if err := a.dropOwned(&c.space); err != nil {
			return err
		}
	}
	return nil
}

// finishSplit deletes the state of a split. It is called once no child shard is waiting to start from the copied
// data.
func (a *applier) finishSplit(x *split) error {
	if err := a.stopTracking(x); err != nil {
		return err
	}
	a.splits = slices.DeleteFunc(a.splits, func(each *split) bool { return each == x })
	a.splitCount.Add(-1)
	a.store.mu.Lock()
	delete(a.store.splits, x.id())
	a.store.mu.Unlock()
	a.store.changed()
	// No sync is needed. If a power failure brings the split's record back, the next start finishes the split again.
	return a.commit(false, func(b engine.Batch) error {
		localspace.DropSplit(b, x.id())
		return nil
	})
}

// commit fills and commits a new batch, which is separate from the batch in which the applier applies entries.
func (a *applier) commit(sync bool, fill func(engine.Batch) error) error {
	b := a.store.config.Engine.NewBatch()
	defer b.Release()
	if err := fill(b); err != nil {
		return err
	}
	return a.store.config.Engine.Commit(b, sync)
}
