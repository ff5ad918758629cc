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

// rescue copies the data of a split's child from the parent, when no reachable store has the child's state (S17,
// S18). The child is sealed and has no data. It stays sealed and gets the copy as its data, so it starts, or is
// recovered, like any sealed replica.
//
// A parent replica that has applied the split has exactly the state at which the child begins. Any other parent
// replica has an older state. Such a replica is copied only in a forced recovery, which ends the child's generation.
type rescue struct {
	child  *metapb.Shard // the child's record from the CopyParent instruction
	sealed *sealedReplica
	// These are the parent's space, and the first hash of the parent's range.
	space       engine.Space
	parentFirst uint32
}

// copyParent handles the instruction CopyParent. It starts to copy the data of a split's child from the parent (see
// type rescue).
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
	// This is the second of the two children if its hash range begins after the start of the parent's range.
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

// openParent opens a state machine on the parent's space. It returns an error if the child must not be copied from
// that state.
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

// basisOf is the index of the last entry that has changed the parent.
func basisOf(parent *fsm.Machine) uint64 {
	if end := parent.Configuration().End; end != nil {
		return end.At.Index
	}
	return parent.State().Applied.Index
}

// record makes the finished copy the child's data. If the parent or the child has changed during the copy, record
// does nothing, and the placement driver repeats the instruction if necessary.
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

// reserve marks the child as busy, if it is still the same sealed replica as when the copy from its parent began.
func (t *rescue) reserve(s *Store) (reserved bool) {
	s.update(t.id(), func(l *lifecycle) {
		reserved = l.phase == phaseSealed && l.sealed == t.sealed && !s.stopping
		if reserved {
			s.become(l, phaseSealing)
		}
	})
	return reserved
}
