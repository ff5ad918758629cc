package effect

import (
	"slices"

	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/partition"
)

// txn compares and then runs one branch, all at one moment (T1).
func (e *Evaluator) txn(c *command.Command) (Outcome, error) {
	compares, branch, otherwise := c.Parts()
	if slices.ContainsFunc(compares, e.isUnknownComparison) {
		return Outcome{Refusal: Unsupported}, nil
	}
	compared, err := e.Compare(c)
	if err != nil {
		return Outcome{}, err
	}
	if compared.Else {
		branch = otherwise
	}
	e.Store.Savepoint()
	workBefore := e.Work
	out, err := e.runBranch(branch, c.Atomic, maxWork(compares))
	if err == nil && !out.Applied { // a branch takes effect wholly or not at all (T3)
		out, err = e.rollBack(branch, out, workBefore)
	}
	out.Else, out.FailedHash = compared.Else, compared.FailedHash
	out.Time = e.Store.Now()
	out.silence(c)
	return out, err
}

// maxWork returns the limit on the work of a transaction's branch. It is higher if the transaction compares a
// range. Ranges are always the last comparisons.
func maxWork(compares []command.Command) int {
	if n := len(compares); n > 0 && compares[n-1].Kind == command.CompareRange {
		return command.MaxWideWork
	}
	return command.MaxOutput
}

// isUnknownComparison reports whether the evaluator must refuse a comparison as unsupported. That includes one
// without a condition, which would always hold.
func (e *Evaluator) isUnknownComparison(c command.Command) bool {
	_, known := holds(&c.Condition, nil)
	return !known || c.Condition.Guard == command.Unguarded || c.Kind == command.CompareRange && e.RangesHold == nil
}

// Compare tests the comparisons of a transaction, or of one shard's part of a transaction. It sets only the fields
// Else and FailedHash of the outcome.
func (e *Evaluator) Compare(c *command.Command) (Outcome, error) {
	compares, _, _ := c.Parts()
	for i := range compares {
		if compares[i].Kind == command.CompareRange { // all further comparisons are ranges too
			return e.compareRanges(compares[i:])
		}
		r, err := e.live(compares[i].Key)
		if err != nil {
			return Outcome{}, err
		}
		if held, _ := holds(&compares[i].Condition, r); !held {
			out := Outcome{Else: true}
			if c.Kind != command.Txn { // the stored outcome of a plain Txn has no place for the hash
				out.FailedHash = partition.Of(compares[i].Key)
			}
			return out, nil
		}
	}
	return Outcome{}, nil
}

func (e *Evaluator) compareRanges(ranges []command.Command) (Outcome, error) {
	if held, err := e.RangesHold(ranges); held || err != nil {
		return Outcome{}, err
	}
	return Outcome{Else: true, FailedHash: partition.Of(ranges[0].Key)}, nil
}

// runBranch applies operations in order. Unless the outcome is Applied, the caller must roll
// them back.
func (e *Evaluator) runBranch(ops []command.Command, atomic bool, maxWork int) (Outcome, error) {
	results := make([]Outcome, len(ops))
	workBefore, readBefore, returned := e.Work, e.bytesRead, 0
	for i := range ops {
		var err error
		results[i], err = e.one(&ops[i])
		returned += results[i].BytesReturned()
		switch {
		case err != nil:
			return Outcome{}, err
		case returned > command.MaxTxnReturned, e.Work-workBefore > maxWork, e.bytesRead-readBefore > command.MaxTxnRead:
			return Outcome{Refusal: TxnTooLarge}, nil
		case atomic && !results[i].Applied:
			return Outcome{FailedOp: uint32(i), Writes: results}, nil
		}
	}
	return Outcome{Applied: true, Writes: results}, nil
}

// rollBack undoes a branch, and recomputes its results from the unchanged state. A client must not see a record that
// was rolled back, because a later write will reuse its version. The repeated reads count towards the limit on the
// branch's work.
func (e *Evaluator) rollBack(ops []command.Command, out Outcome, workBefore int) (Outcome, error) {
	if err := e.Store.Rollback(); err != nil {
		return Outcome{}, err
	}
	returned := 0
	for i := range out.Writes {
		result := Outcome{Refusal: out.Writes[i].Refusal}
		var err error
		switch {
		case ops[i].Kind.IsRead():
			result, err = e.read(&ops[i])
		case i == int(out.FailedOp) && result.Refusal == 0:
			// If the failed operation has a reply, it is an error reply. Keep it.
			result.Reply, result.OpRefused = out.Writes[i].Reply, out.Writes[i].OpRefused
			result.Previous, err = e.live(ops[i].Key)
			result.Existed, result.Previous = result.Previous != nil, visible(result.Previous)
			if ops[i].Condition.Guard == command.Unguarded && !ops[i].ReturnPrevious {
				result.Previous = nil // the client may lack the right to read the record
			}
		}
		if err != nil {
			return Outcome{}, err
		}
		returned += result.BytesReturned()
		if returned > command.MaxTxnReturned || e.overworked(workBefore) {
			return Outcome{Refusal: TxnTooLarge}, nil
		}
		out.Writes[i] = result
	}
	return out, nil
}
