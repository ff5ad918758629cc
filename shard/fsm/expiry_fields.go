package fsm

import (
	"errors"
	"slices"

	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/effect"
)

// A field of a hash expires by a write: a Reap command removes the field and gives the hash a new version (C29). One
// version of a hash therefore always has the same content for all clients, and an expired field cannot return. The
// leader proposes Reaps for expired fields as it does for expired keys. A command that finds expired fields before
// their Reap removes them itself.

// evaluate runs a command so that the command sees no expired fields of hashes. If the first try finds an expired
// field, evaluate removes the expired fields and runs the command again.
func (m *Machine) evaluate(c *command.Command) (effect.Outcome, error) {
	m.evaluator.StopsAtExpiredFields = true
	out, err := m.evaluateAsStored(c)
	m.evaluator.StopsAtExpiredFields = false
	if err == nil || !errors.Is(err, effect.ErrExpiredFields) {
		return out, err
	}
	if done, err := m.reapFieldsOf(c); !done {
		return effect.Outcome{Refusal: effect.EntryBudgetExceeded}, err
	}
	return m.evaluateAsStored(c)
}

func (m *Machine) evaluateAsStored(c *command.Command) (effect.Outcome, error) {
	switch c.Kind {
	case command.Collection, command.Batch, command.Txn, command.LargeTxn:
		return m.evaluateOps(c)
	default:
		return m.evaluator.Apply(c)
	}
}

// reapFieldsOf removes the expired fields of the hashes that a command uses, and reports false if some remain. The
// caller must have checked that no lock blocks the command, which implies that none of these hashes is locked
// (findLocks).
//
// A comparison of a hash's version removes no fields, and neither does the commit of a script or another optimistic
// transaction. The version still matches only if no client has seen a field expire, so the command can count as
// earlier than the expiry. A script would otherwise never commit on a hash whose fields expire all the time.
func (m *Machine) reapFieldsOf(c *command.Command) (done bool, err error) {
	parts := c.Writes
	if c.Kind.IsWrite() {
		parts = []command.Command{*c}
	}
	if m.expiry.indexed == 0 || slices.ContainsFunc(parts, isOpOfJob) {
		return true, nil
	}
	var reaps []command.Command
	for i := range parts {
		part := &parts[i]
		if !part.Reads() || part.Kind.IsComparison() && part.Condition.Guard == command.IfVersion {
			continue
		}
		r, err := m.read(part.Key)
		if err != nil {
			return false, err
		}
		if r != nil && r.HasExpiredFields(m.state.Time) {
			reaps = append(reaps, Reap(part.Key, r.Version))
		}
	}
	if len(reaps) == 0 {
		return true, nil
	}
	// Check the entry's limit on work here, because exceedsEntryBudget does not check it for a plain Delete or
	// Increment.
	if m.evaluator.Work >= command.MaxOutput {
		return false, nil
	}
	out, err := m.evaluator.Apply(&command.Command{Kind: command.Batch, Writes: reaps})
	m.overlay.accept() // the removals stay even if the command is rolled back
	return err == nil && out.Applied && !out.LeftFields(), err
}

// isOpOfJob reports whether an op belongs to a router's optimistic transaction, such as a script. Such an op
// carries the checksum of the reply that the router expects (C15).
func isOpOfJob(c command.Command) bool { return c.Kind == command.Collection && c.Number != 0 }
