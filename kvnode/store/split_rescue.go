package store

import (
	"errors"
	"fmt"

	"google.golang.org/protobuf/proto"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/kvnode/localspace"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/shard/engine"
	"github.com/miruvor/miruvor/shard/fsm"
)

// rescue restores the data of a split's child when no reachable store has that data (S17, S18). It copies the data
// from this store's replica of the parent into the child's empty, sealed replica. The child is then started or
// recovered like any other sealed replica.
//
// Normally the parent's replica has completed the split, so the copy is exactly the child's initial state. A parent
// replica that lags is used only if an administrator forces a recovery. The child then gets a new generation.
type rescue struct {
	child  *metapb.Shard // the child shard's metadata, as sent by the placement driver
	sealed *sealedReplica
	// These are the parent's space, and the first hash of the parent's range.
	space       engine.Space
	parentFirst uint32
}

// copyParent handles the instruction CopyParent, which is sent when no reachable store has the data of a split's
// child. It starts to copy that data from this store's replica of the parent shard.
func (s *Store) copyParent(l *lifecycle, child *metapb.Shard) {
	parent := s.lifecycleOf(ident.ShardID(child.Parent))
	if l.phase != phaseSealed || l.sealed.row.Space != 0 || l.rescuing || parent.busy() {
		return
	}
	t := &rescue{child: proto.CloneOf(child), sealed: l.sealed}
	switch {
	case parent.running != nil:
		t.space, t.parentFirst = parent.running.view.Space(), parent.running.row.Range.GetFirst()
	case parent.sealed != nil:
		t.space, t.parentFirst = engine.Space(parent.sealed.row.Space), parent.sealed.row.Shard.Range.GetFirst()
	}
	if t.space != 0 {
		l.rescuing = true
		s.workerOf(parent.shard).applier.jobs.post(job{task: t})
	}
}

func (t *rescue) id() ident.ShardID { return ident.ShardID(t.child.Id) }

func (t *rescue) execute(a *applier) bool {
	if err := t.start(a); err != nil {
		a.store.log.Warn("cannot copy a child from its parent", "shard", t.id(), "parent", t.child.Parent, "cause", err)
		t.end(a.store)
	}
	return true
}

func (t *rescue) end(s *Store) { s.update(t.id(), func(l *lifecycle) { l.rescuing = false }) }

func (t *rescue) start(a *applier) error {
	parent, err := t.openParent(a)
	if err != nil {
		return err
	}
	defer parent.Close()
	// Work out which of the two children is to be copied, and at which hash the parent's range is divided. The first
	// child's range begins where the parent's does.
	wanted, cut := 0, fsm.Cut(t.child.Range.GetLast())
	if first := t.child.Range.GetFirst(); first > t.parentFirst {
		wanted, cut = 1, fsm.Cut(first-1)
	}
	j, err := a.export(t.space, cut, [fsm.Children]bool{wanted == 0, wanted == 1})
	if err != nil {
		return err
	}
	exported := basisOf(parent)
	j.done = func() error { return t.record(a, j, wanted, exported) }
	a.store.copier.jobs.post(j)
	a.store.log.Warn("copying a child from its parent, because no store that answers has its state", "shard", t.id(), "parent", t.child.Parent)
	return nil
}

// openParent opens a state machine on the parent's space. It returns an error if the parent's data is not a valid
// source for the child, for example because the parent has not applied the split.
func (t *rescue) openParent(a *applier) (*fsm.Machine, error) {
	view, err := a.store.config.Engine.View(t.space)
	if err != nil {
		return nil, err
	}
	state, conf, err := fsm.Load(view)
	if err == nil {
		err = t.check(state, conf.End)
	}
	if err != nil {
		view.Release()
		return nil, err
	}
	return fsm.NewMachine(ident.ShardID(t.child.Parent), 0, view, state, conf), nil
}

func (t *rescue) check(parent fsm.State, end *fsm.End) error {
	seal := t.sealed.row.Seal
	forced := t.child.GetSeal().GetRecovery() != nil && seal.Generation == t.child.Generation && seal.Attempt == t.child.Seal.Attempt
	switch {
	case forced && parent.Applied.Index > 0 && parent.Generation < t.child.Generation:
		return nil
	case end == nil || !t.child.FormedBySplit() || end.At != basePosition(t.child.Formation):
		return errors.New("the parent has not ended at the child's base")
	case seal.Generation > t.child.Generation:
		return fmt.Errorf("generation %d of the child is over", t.child.Generation)
	}
	return nil
}

// basisOf returns the index of the last log entry that has changed a split's parent. Comparing it before and after a
// copy shows whether the parent has changed meanwhile.
func basisOf(parent *fsm.Machine) uint64 {
	if end := parent.Configuration().End; end != nil {
		return end.At.Index
	}
	return parent.State().Applied.Index
}

// record runs when the parent's data has been copied for a split's child. It assigns the new space to the child, with
// a synced write. If the parent or the child has changed during the copy, it does nothing. The placement driver then
// repeats its instruction if necessary.
func (t *rescue) record(a *applier, j *copyJob, child int, exported uint64) error {
	s := a.store
	defer t.end(s)
	parent, err := t.openParent(a)
	if err == nil {
		defer parent.Close()
	}
	if err := errors.Join(err, j.err); err != nil {
		s.log.Warn("cannot copy a child from its parent", "shard", t.id(), "parent", t.child.Parent, "cause", err)
		return nil
	}
	if basisOf(parent) != exported || !t.reserve(s) {
		return nil
	}
	space := j.spaces[child]
	j.spaces[child] = 0
	next := &sealedReplica{row: proto.CloneOf(t.sealed.row), damage: t.sealed.damage}
	next.row.Space = uint32(space)
	err = a.commit(true, func(b engine.Batch) (err error) {
		j.copy.Complete(b, child, space)
		next.state, next.conf, err = parent.Inherit(b, space, votersOf(t.child))
		localspace.PutReplica(b, next.row)
		return err
	})
	if err == nil {
		s.workerOf(t.id()).inbox.post(sealWritten{sealed: next})
	}
	return err
}

// reserve puts the split's child into phaseSealing, which blocks other changes to the child. The caller can then give
// the child the data that was copied from the parent. The result is false if the child has changed since the copy
// began, or if the store is stopping.
func (t *rescue) reserve(s *Store) (reserved bool) {
	s.update(t.id(), func(l *lifecycle) {
		reserved = l.phase == phaseSealed && l.sealed == t.sealed && !s.stopping
		if reserved {
			s.become(l, phaseSealing)
		}
	})
	return reserved
}
