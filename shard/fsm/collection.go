package fsm

import (
	"iter"

	"github.com/miruvor/miruvor/shard/collection"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/effect"
	"github.com/miruvor/miruvor/shard/keys"
	"github.com/miruvor/miruvor/shard/partition"
)

// writeCollection applies a change that stores a head, replaces one, or both (C6, C8). Every such change
// passes here: ops, Put, Delete, Expire, Reap and range deletions, whether or not the head has expired.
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
		w.record.Type = c.Replaced.Type // for the history
	}
	m.stage(w, c.Replaced)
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
		m.trees.add(treeChange{key: keys.NodeKey(hash, id, node.Number), data: node.Data, version: m.state.Version()})
	}
	for _, number := range op.Freed {
		m.trees.add(treeChange{key: keys.NodeKey(hash, id, number), deleted: true})
	}
	m.discard(key, id, op.Garbage)
}

// evaluateOps is Evaluator.Apply for a command that may have ops which write. It keeps their effects only
// if the session can keep the outcome: a retry could otherwise not return what was popped (C12).
//
// The rule also holds without a session, and so bounds the size of responses.
func (m *Machine) evaluateOps(c *command.Command) (effect.Outcome, error) {
	store := records{m}
	store.Savepoint()
	out, err := m.evaluator.Apply(c)
	if err != nil || !out.Applied || !c.HasOps(out.Else) {
		return out, err
	}
	switch small, room := m.sessions.keeps(c, &out); {
	case !small:
		return effect.Outcome{Refusal: effect.ResultNotKept}, store.Rollback()
	case !room:
		return effect.Outcome{Refusal: effect.EntryBudgetExceeded}, store.Rollback()
	}
	return out, nil
}

// refuseUnkept is the rule of evaluateOps for the home's part of a transaction, which has just run. Its
// outcome is stored together with the results of the other parts.
func (m *Machine) refuseUnkept(c *command.Command, result *effect.Outcome) error {
	if !result.Applied || !c.HasOps(result.Else) {
		return nil
	}
	if small, _ := m.sessions.keeps(c, result); small {
		return nil
	}
	*result = effect.Outcome{Refusal: effect.ResultNotKept, Else: result.Else}
	return records{m}.Rollback()
}

// Written yields the user keys that the open batch has written, in order, each with its new version or
// zero if it was removed. The keys are valid until Committed.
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
