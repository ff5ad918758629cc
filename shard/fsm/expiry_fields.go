package fsm

import (
	"errors"
	"slices"

	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/effect"
)

// The expired fields of a Redis hash are not merely hidden from readers. A Reap command removes them, and gives the
// hash a new version (C29). One version of a hash therefore has the same content for all clients, and an expired
// field cannot reappear. The leader proposes these commands, as it does for expired keys. If another command finds
// expired fields first, it removes them itself.

// evaluate runs a command. If the command reads a Redis hash that has expired fields, evaluate removes those fields
// and runs the command again.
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

// reapFieldsOf removes the expired fields of the Redis hashes that a command uses. It returns false if some remain.
//
// The caller must have checked that no lock blocks the command. That check also covers the removal, even if the
// command only reads. Once a hash has expired fields, every lock on it blocks readers too.
//
// Nothing is removed if the command only compares a hash's version, or commits a job such as a script. A removal
// would change the version, and make the job's commit fail. If fields expired all the time, the job would never
// commit.
//
// Skipping the removal is safe. If the version is unchanged, no client has seen the field expire. The command can
// thus count as having run before the expiry.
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
	// Removing expired hash fields can be expensive, so give up if this log entry has reached its limit on work. A
	// normally cheap command, such as Delete, can get here even then, because exceedsEntryBudget lets it through.
	if m.evaluator.Work >= command.MaxOutput {
		return false, nil
	}
	out, err := m.evaluator.Apply(&command.Command{Kind: command.Batch, Writes: reaps})
	m.overlay.accept() // Make the removal of the expired fields final, so that a rollback of the command c cannot undo it.
	return err == nil && out.Applied && !out.LeftFields(), err
}

// isOpOfJob reports whether c is an op that a router has already run in a job, such as a script. Only such ops set
// c.Number, to the checksum of the reply that the router expects (C15).
func isOpOfJob(c command.Command) bool { return c.Kind == command.Collection && c.Number != 0 }
