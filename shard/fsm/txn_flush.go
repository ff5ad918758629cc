package fsm

import (
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/effect"
)

// A flush is a transaction whose parts delete ranges of any size (X62). Its part differs from others in three ways:
//
//   - It locks its ranges against readers too, so no read sees them half deleted.
//   - It takes that lock beside the locks of earlier parts, and is refused until those have ended. It would otherwise
//     never find a busy namespace without any lock.
//   - Each TxnFinish that commits deletes only some keys, and is refused until none is left. So the part and the home's
//     decision stay, and any router can complete the flush.

// flushLockOn returns the lock of a flush that blocks a command, or nil. Expiry and eviction pass, as in rangeLockOn.
func (m *Machine) flushLockOn(c *command.Command) *lock {
	for _, p := range m.txns.table.flushes {
		if p.finished {
			continue
		}
		for i := range c.Writes {
			if r := &c.Writes[i]; r.Kind.IsRange() {
				if l := p.rangeLockIn(string(r.Key), string(endOfRange(r))); l != nil {
					return l
				}
			}
		}
		if !c.Kind.IsWrite() && !c.Kind.HasBranches() {
			continue // The writes of a batch meet the lock in rangeLockOn.
		}
		for key := range c.Accesses() {
			if p.spans.Contains(string(key)) {
				return &lock{key: string(key), part: p}
			}
		}
	}
	return nil
}

// confirmFlush answers the TxnPrepare of a stored flush. An earlier part could commit after the flush does, and so must
// end first. No later part can have a lock in the ranges.
func (m *Machine) confirmFlush(flush *Part) effect.Outcome {
	for start, end := range flush.spans.From("") {
		if l := m.firstLock([]byte(start), []byte(end)); l != nil {
			return m.refuseLocked(l)
		}
		for _, p := range m.txns.table.ranged {
			if l := p.rangeLockIn(start, end); l != nil && p != flush {
				return m.refuseLocked(l)
			}
		}
	}
	return effect.Outcome{Applied: true, Step: &effect.StepOutcome{}}
}

// deleteFlushed takes one step of a committed flush, and reports whether its ranges are empty.
func (m *Machine) deleteFlushed(p *Part) (done bool, err error) {
	for start, end := range p.spans.From(p.emptyBelow) {
		out, _, err := m.deleteFirst([]byte(start), []byte(end), flushStepKeys.Get(), maxDeletedBytes)
		if err != nil || out.ResumeKey != "" {
			p.emptyBelow = out.ResumeKey
			return false, err
		}
	}
	return true, nil
}
