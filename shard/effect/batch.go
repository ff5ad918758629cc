package effect

import (
	"slices"

	"github.com/miruvor/miruvor/shard/command"
)

// MaxPreviousBytes bounds the total size of the previous values in the response to one batch. Values beyond the limit
// are left out.
const MaxPreviousBytes = 8 << 20

// batch applies writes in order; each sees the earlier ones. An atomic batch is rolled back
// unless all of them are applied.
func (e *Evaluator) batch(c *command.Command) (Outcome, error) {
	e.Store.Savepoint()
	workBefore := e.Work
	out := Outcome{Applied: true, Writes: make([]Outcome, len(c.Writes))}
	var previous previousValues
	for i := range c.Writes {
		if c.Writes[i].Kind == command.Reap && e.Work-workBefore >= maxReapWork {
			out.Writes[i].Refusal = EntryBudgetExceeded
			continue
		}
		var err error
		if out.Writes[i], err = e.one(&c.Writes[i]); err != nil {
			return Outcome{}, err
		}
		if out.Writes[i].Refusal == ResultNotKept {
			return Outcome{Refusal: ResultNotKept}, e.Store.Rollback()
		}
		previous.add(&out.Writes[i])
		if c.Atomic && !out.Writes[i].Applied {
			out.Applied = false
		}
		if e.overworked(workBefore) {
			out = Outcome{Writes: slices.Repeat([]Outcome{{Refusal: BatchTooLarge}}, len(c.Writes))}
			break
		}
	}
	if out.Applied {
		return out, nil
	}
	return e.rollBackBatch(out)
}

// Each write in a batch may return its key's previous value, which could add up to gigabytes. previousValues keeps
// the total within MaxPreviousBytes.
//
// allBytes counts the previous values of all writes, and failedBytes only those of failed writes. The second count is
// needed because a rolled-back batch returns values only for its failed writes.
type previousValues struct{ allBytes, failedBytes int }

func (p *previousValues) add(out *Outcome) {
	if out.Previous == nil || len(out.Previous.Value) > command.MaxValue { // a long string stays in its job
		return
	}
	p.allBytes += len(out.Previous.Value)
	counted := p.allBytes
	if !out.Applied {
		p.failedBytes += len(out.Previous.Value)
		counted = p.failedBytes
	}
	if counted > MaxPreviousBytes {
		out.OmitValue()
	}
}

// rollBackBatch undoes a batch. Only the failed writes, which caused the rollback, keep their results.
func (e *Evaluator) rollBackBatch(out Outcome) (Outcome, error) {
	for i := range out.Writes {
		if out.Writes[i].Applied {
			out.Writes[i] = Outcome{Existed: out.Writes[i].Existed}
		}
	}
	return out, e.Store.Rollback()
}
