package fsm

import (
	"errors"
	"slices"

	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/effect"
)

// When fields of a Redis hash expire, they are removed by a write, which gives the hash a new version (C29). Merely
// hiding them from readers would let one version have different contents, and let a field reappear.
//
// Normally the leader proposes a Reap command to remove the fields, as it does for expired keys. If a client's
// command reads the hash first, the fields are removed before that command runs.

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

// reapFieldsOf removes the expired fields of the Redis hashes that the command c uses. It returns false if it has to
// give up before all are removed.
//
// The caller must have checked that no lock blocks c. Any lock on a hash with expired fields blocks even reads, so
// these hashes are known to be unlocked.
//
// The removal is skipped if c only compares a hash's version, or commits a job such as a script. It would change the
// version, and make the commit fail. If fields kept expiring, the job could never commit. Skipping is safe: while the
// version is unchanged, no client has seen the expiry, so c counts as running before it.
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
		if !part.Reads() || part.TestsOnlyVersions() {
			continue
		}
		r, _, err := records{m}.glance(part.Key)
		if err != nil {
			return false, err
		}
		if r != nil && r.HasExpiredFields(records{m}.Now()) {
			reaps = append(reaps, Reap(part.Key, r.Version))
		}
	}
	if len(reaps) == 0 {
		return true, nil
	}
	// If this log entry has reached its limit on work, do not remove the expired hash fields, which can be expensive.
	// The earlier check in exceedsEntryBudget is not enough, because it exempts cheap commands such as Delete.
	if m.evaluator.Work >= command.MaxOutput {
		return false, nil
	}
	out, err := m.evaluator.Apply(&command.Command{Kind: command.Batch, Writes: reaps})
	m.overlay.accept() // Make the removal of the expired fields final, so that a rollback of the command c cannot undo it.
	return err == nil && out.Applied && !out.LeftFields(), err
}

// isOpOfJob reports whether c is an op that a router has already run in a job. Only such ops set c.Number, to the
// checksum of the reply that the router expects (C15).
func isOpOfJob(c command.Command) bool { return c.Kind == command.Collection && c.Number != 0 }
