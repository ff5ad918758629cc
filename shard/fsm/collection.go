package fsm

import (
	"cmp"
	"iter"

	"github.com/miruvor/miruvor/shard/collection"
	"github.com/miruvor/miruvor/shard/collection/tree"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/effect"
	"github.com/miruvor/miruvor/shard/keys"
	"github.com/miruvor/miruvor/shard/partition"
)

// writeCollection applies a write that creates, changes, replaces or deletes a collection (C6, C8). It schedules the
// deletion of the B+tree nodes that become unused.
//
// Call it even if the old collection has expired, because its nodes are still stored. Do not call it to delete the
// old key of a rename, because the new key still needs the nodes.
//
// wasOverdue says that only a freeze has kept the old record alive (X59). A backup may have left that record out as
// expired, so the history gets no edit of it.
func (m *Machine) writeCollection(c *effect.Change, wasOverdue bool) error {
	if c.KeepsVersion && c.Record.Expiry == c.Replaced.Expiry { // Clients can see an expiry that a reset has set back.
		return m.writePrune(c)
	}
	m.state.Sequence++
	version := m.state.Version()
	w := write{key: c.Key, record: c.Record, deleted: c.Deleted, cause: cause{kind: c.Kind, expiryGiven: c.Expiry.Timed()}}
	w.record.Version = version
	if w.record.IsHead() && w.record.Collection == 0 {
		w.record.Collection = version
	}
	if old := c.Replaced; old.IsHead() && old.Collection != w.record.Collection {
		children, err := old.Children()
		if err != nil {
			return err
		}
		m.discard(partition.Of(c.Key), old.Collection, children)
	}
	if c.Op != nil && c.Kind != command.Put {
		w.cause.op = c.Op.Code
	}
	if c.Op != nil {
		if err := m.stageNodes(c.Key, &w.record, &c.Op.Changes); err != nil {
			return err
		}
	}
	if c.Op != nil && c.Op.Draft != nil {
		m.adoptDraft(c.Op.Draft.ID)
	}
	if c.String != nil {
		if err := m.stageNodes(c.Key, &w.record, &tree.Changes{Written: c.String.Chunks}); err != nil {
			return err
		}
	}
	if c.Op != nil && c.Deleted {
		// Keep the type of the deleted collection, so that it appears in the shard's history of recent writes.
		w.record.Type = c.Replaced.Type
	}
	if m.evaluator.WantsEdits && !wasOverdue {
		w.cause.edit = editOf(c)
	}
	m.stage(w, c.Replaced)
	return nil
}

// writePrune stores another tree for the same elements (C36). It takes no version, and the history leaves it out.
func (m *Machine) writePrune(c *effect.Change) error {
	w := write{key: c.Key, record: c.Record, cause: cause{kind: command.Reap}, keepsVersion: true}
	w.record.Version = c.Replaced.Version
	if err := m.stageNodes(c.Key, &w.record, &c.Op.Changes); err != nil {
		return err
	}
	m.stage(w, c.Replaced)
	return nil
}

// editOf returns which elements of a large collection a write has changed. An incremental backup can then copy just
// those elements (B10). For an Expire command, the result says that no element has changed. A nil result means that
// the changes are unknown, as they are for small collections.
func editOf(c *effect.Change) *headEdit {
	switch {
	case c.Op != nil && c.Op.Edit != nil:
		return &headEdit{from: c.Replaced.Version, runs: c.Op.Edit}
	case c.Kind == command.Expire && c.Record.IsCollection() && collection.HasEdits(c.Record.Type, c.Record.Value):
		return &headEdit{from: c.Replaced.Version}
	}
	return nil
}

// stageNodes buffers an op's changes to the B+tree nodes. The next Flush passes the changes to the engine.
func (m *Machine) stageNodes(key []byte, head *keys.Record, op *tree.Changes) error {
	if len(op.Written)+len(op.Freed)+len(op.Garbage) == 0 {
		return nil
	}
	hash, id := partition.Of(key), head.Collection
	m.trees.hadNodes = true
	for i, node := range op.Written {
		if err := m.pauses.amongNodes(i); err != nil {
			return err
		}
		m.trees.add(treeChange{key: keys.NodeKey(hash, id, node.Number), data: node.Data, number: node.Number, version: head.Version})
	}
	for _, number := range op.Freed {
		m.trees.add(treeChange{key: keys.NodeKey(hash, id, number), deleted: true})
	}
	m.discard(hash, id, op.Garbage)
	return nil
}

// evaluateOps runs a command that may write to collections. It rolls the command back after an error, or if the
// outcome is too large to be stored for a retry.
func (m *Machine) evaluateOps(c *command.Command) (effect.Outcome, error) {
	records{m}.Savepoint()
	out, err := m.evaluator.Apply(c)
	if err != nil {
		// Undo any partial writes. If the error is ErrExpiredFields, the caller removes the expired hash fields and
		// runs the command again.
		return effect.Outcome{}, cmp.Or(records{m}.Rollback(), err)
	}
	if why := m.unkept(c, &out); why != 0 {
		return effect.Outcome{Refusal: why}, records{m}.Rollback()
	}
	return out, nil
}

// The method "unkept" checks that the outcome of a write to a collection fits into the session table. The outcome
// must be stored so that, for example, a retried pop can return the popped elements (C12).
//
// The result is zero if the outcome fits. Otherwise it is a refusal, and the caller must roll the write back. The
// outcome must not change after this check. Commands without a session are checked too, to limit the size of their
// responses.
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

// Written yields the user key and version of each write since the last engine commit, oldest write first. The version
// is zero for a deletion. The keys are valid until Machine.Committed is called.
func (m *Machine) Written() iter.Seq2[[]byte, uint64] {
	return func(yield func([]byte, uint64) bool) {
		for i := range m.overlay.written {
			w := &m.overlay.written[i]
			if w.keepsVersion {
				continue
			}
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
