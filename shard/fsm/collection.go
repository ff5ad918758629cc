package fsm

import (
	"cmp"
	"iter"

	"github.com/miruvor/miruvor/shard/collection"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/effect"
	"github.com/miruvor/miruvor/shard/keys"
	"github.com/miruvor/miruvor/shard/partition"
)

// writeCollection applies a change in which the new record, the replaced record or both are the head of a collection
// (C6, C8). It handles all such changes: ops, Put, Delete, Expire, Reap and range deletions, even if the head has
// expired. The only exception is the deletion of a rename's source key, whose nodes remain in use.
func (m *Machine) writeCollection(c *effect.Change) error {
	m.state.Sequence++
	version := m.state.Version()
	w := write{key: c.Key, record: c.Record, deleted: c.Deleted, cause: cause{kind: c.Kind, expiryGiven: c.Expiry.Timed()}}
	w.record.Version = version
	if w.record.IsHead() && w.record.Collection == 0 {
		w.record.Collection = version
	}
	if old := c.Replaced; old.IsHead() && old.Collection != w.record.Collection {
		children, err := collection.Children(old.Value)
		if err != nil {
			return err
		}
		m.discard(c.Key, old.Collection, children)
	}
	if c.Op != nil {
		w.cause.op = c.Op.Code
		m.stageNodes(c.Key, w.record.Collection, c.Op)
	}
	if c.Op != nil && c.Deleted {
		w.record.Type = c.Replaced.Type // the change history records the type of the deleted collection
	}
	if m.evaluator.WantsEdits {
		w.cause.edit = editOf(c)
	}
	m.stage(w, c.Replaced)
	return nil
}

// editOf returns the description of the changed elements that the change history stores for a write to a large
// collection (B10). It returns nil if there is none.
func editOf(c *effect.Change) *headEdit {
	switch {
	case c.Op != nil && c.Op.Edit != nil:
		return &headEdit{from: c.Replaced.Version, runs: c.Op.Edit}
	case c.Kind == command.Expire && !c.Deleted && collection.HasEdits(c.Record.Type, c.Record.Value):
		return &headEdit{from: c.Replaced.Version}
	}
	return nil
}

// stageNodes stages what an op has done to the nodes of a collection.
func (m *Machine) stageNodes(key []byte, id uint64, op *effect.OpChange) {
	if len(op.Written)+len(op.Freed)+len(op.Garbage) == 0 {
		return
	}
	hash := partition.Of(key)
	m.trees.hadNodes = true
	for _, node := range op.Written {
		m.trees.add(treeChange{key: keys.NodeKey(hash, id, node.Number), data: node.Data, number: node.Number, version: m.state.Version()})
	}
	for _, number := range op.Freed {
		m.trees.add(treeChange{key: keys.NodeKey(hash, id, number), deleted: true})
	}
	m.discard(key, id, op.Garbage)
}

// evaluateOps runs a command that may write to collections. It calls Evaluator.Apply, and rolls the command back if
// that call fails or a session could not store the outcome.
func (m *Machine) evaluateOps(c *command.Command) (effect.Outcome, error) {
	records{m}.Savepoint()
	out, err := m.evaluator.Apply(c)
	if err != nil {
		// Roll back, because after ErrExpiredFields the caller runs the command again.
		return effect.Outcome{}, cmp.Or(records{m}.Rollback(), err)
	}
	if why := m.unkept(c, &out); why != 0 {
		return effect.Outcome{Refusal: why}, records{m}.Rollback()
	}
	return out, nil
}

// unkept returns the reason to roll back a command that has just run, or zero. A write to a collection is rolled back
// if the session cannot store its outcome. Otherwise the retry of a pop, for example, could not return the popped
// elements (C12). The outcome must not change after this check.
//
// The rule also applies to commands without a session, and so bounds the size of responses.
func (m *Machine) unkept(c *command.Command, out *effect.Outcome) effect.Refusal {
	if !out.Applied || !c.HasOps(out.Else) {
		return 0
	}
	switch small, room := m.sessions.keeps(c, out); {
	case !small:
		return effect.ResultNotKept
	case !room:
		return effect.EntryBudgetExceeded
	}
	return 0
}

// Written yields the user keys that the open batch has written, in order. Each key comes with its new version, or
// with zero if the key was removed. The keys are valid until Machine.Committed is called.
func (m *Machine) Written() iter.Seq2[[]byte, uint64] {
	return func(yield func([]byte, uint64) bool) {
		for i := range m.overlay.written {
			w := &m.overlay.written[i]
			version := w.record.Version
			if w.deleted {
				version = 0
			}
			if !yield(w.key, version) {
				return
			}
		}
	}
}
