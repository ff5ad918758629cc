package effect

import (
	"slices"

	"github.com/miruvor/miruvor/shard/collection"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/keys"
	"github.com/miruvor/miruvor/shard/partition"
)

// txn executes a transaction within one shard, in one atomic step (T1). It runs the "then" branch if all comparisons
// hold, and otherwise the "else" branch.
func (e *Evaluator) txn(c *command.Command) (Outcome, error) {
	compares, branch, otherwise := c.Parts()
	if slices.ContainsFunc(compares, e.isUnknownComparison) {
		return Outcome{Refusal: Unsupported}, nil
	}
	compared, err := e.Compare(c)
	if err != nil || compared.Refusal != 0 {
		return compared, err
	}
	if compared.Else {
		branch = otherwise
	}
	e.Store.Savepoint()
	workBefore := e.Work
	out, err := e.runBranch(c, branch)
	if err == nil && !out.Applied { // Roll back a failed branch, so that none of its writes take effect (T3).
		out, err = e.rollBack(branch, out, workBefore)
	}
	out.Else, out.FailedHash = compared.Else, compared.FailedHash
	out.Time = e.Store.Now()
	e.silence(c, &out)
	return out, err
}

// maxWork returns how many bytes one branch of a transaction may process. The limit is higher if the transaction
// compares a range of keys. Range comparisons always come last, so it is enough to look at the last comparison.
func (e *Evaluator) maxWork(c *command.Command) int64 {
	if e.Large {
		return command.MaxPiecedWork
	}
	if compares, _, _ := c.Parts(); len(compares) > 0 && compares[len(compares)-1].Kind.IsRange() {
		return command.MaxWideWork
	}
	return command.MaxOutput
}

// isUnknownComparison reports whether the evaluator must refuse a transaction's comparison as unsupported. A
// comparison that has no condition is refused too, because it would always hold.
func (e *Evaluator) isUnknownComparison(c command.Command) bool {
	_, known := holds(&c.Condition, nil)
	return !known || (c.Condition.Guard == command.Unguarded && c.Kind != command.CompareCount) || (c.Kind.IsRange() && e.WalkRanges == nil)
}

// Compare tests a transaction's comparisons in this shard. If one fails, the result has Outcome.Else set, and may
// identify the key in Outcome.FailedHash. If the ranges are too large, it has only a Refusal.
func (e *Evaluator) Compare(c *command.Command) (Outcome, error) {
	compares, _, _ := c.Parts()
	firstRange := len(compares)
	for firstRange > 0 && compares[firstRange-1].Kind.IsRange() {
		firstRange--
	}
	if firstRange == len(compares) {
		return e.compareKeys(c, compares)
	}
	return e.compareRanges(c, compares[:firstRange], compares[firstRange:])
}

func (e *Evaluator) compareKeys(c *command.Command, compares []command.Command) (Outcome, error) {
	for i := range compares {
		r, err := e.compared(&compares[i])
		if err != nil {
			return Outcome{}, err
		}
		held, _, err := e.test(&compares[i], r)
		if err != nil {
			return Outcome{}, err
		}
		if !held {
			out := Outcome{Else: true}
			// Report the hash of the key that failed the comparison. A plain Txn must leave FailedHash at zero. Its
			// outcome is stored for retries, and replicas that run different releases must store the same bytes.
			if c.Kind != command.Txn {
				out.FailedHash = partition.Of(compares[i].Key)
			}
			return out, nil
		}
	}
	return Outcome{}, nil
}

// compared returns the live record that a comparison tests. It may lack a string that the comparison does not need.
func (e *Evaluator) compared(c *command.Command) (*keys.Record, error) {
	if c.Condition.Guard == command.IfValue || e.Glance == nil {
		return e.live(c.Key)
	}
	r, expired, err := e.admit(e.Glance(c.Key))
	if err != nil || expired {
		return nil, err
	}
	return r, nil
}

// compareRanges walks the ranges first, which spares the records of a CompareCount their own reads (X36).
func (e *Evaluator) compareRanges(c *command.Command, ofKeys, ranges []command.Command) (Outcome, error) {
	if ranges[0].Kind == command.CompareRange { // It proves no key, and a failed key spares the walk.
		if out, err := e.compareKeys(c, ofKeys); out.Else || err != nil {
			return out, err
		}
		ofKeys = nil
	}
	walk, err := e.WalkRanges(ofKeys, ranges, e.Store.Now())
	if err != nil {
		return Outcome{}, err
	}
	e.Work += walk.Work
	switch out, err := e.compareKeys(c, ofKeys[walk.Proven:]); {
	case out.Else || walk.Held || err != nil:
		return out, err
	case walk.TooLarge:
		return Outcome{Refusal: TxnTooLarge}, nil
	}
	return Outcome{Else: true, FailedHash: partition.Of(ranges[0].Key)}, nil
}

// runBranch applies operations of the transaction c in order. Unless the outcome is Applied, the caller must roll
// them back.
func (e *Evaluator) runBranch(c *command.Command, ops []command.Command) (Outcome, error) {
	results, maxWork := make([]Outcome, len(ops)), e.maxWork(c)
	workBefore, readBefore, returned := e.Work, e.bytesRead, 0
	limited := len(ops) > 1 || e.LongStrings == nil // in a job, a lone operation may return a long string
	for i := range ops {
		var err error
		e.OpRefusal = 0
		results[i], err = e.one(&ops[i])
		returned += results[i].BytesReturned()
		switch {
		case err != nil:
			return Outcome{}, err
		case limited && (returned > command.MaxTxnReturned || int64(e.Work-workBefore) > maxWork || e.bytesRead-readBefore > command.MaxTxnRead):
			return Outcome{Refusal: TxnTooLarge}, nil
		case results[i].Refusal == ResultNotKept:
			return Outcome{Refusal: ResultNotKept}, nil
		case c.StopsAtLimit && e.metLimit(&ops[i], &results[i]):
			return Outcome{Refusal: TxnTooLarge}, nil
		case c.Atomic && !results[i].Applied:
			return Outcome{FailedOp: uint32(i), Writes: results}, nil
		}
	}
	return Outcome{Applied: true, Writes: results}, nil
}

// metLimit reports whether the operation that has just run has failed for a reason that Redis does not have.
func (e *Evaluator) metLimit(op *command.Command, out *Outcome) bool {
	switch out.Refusal {
	case TooLarge, NoWholeValue, BitmapTooLong, BitmapLoading:
		return true
	default:
		needsValue := op.Kind == command.Read && op.ReturnPrevious
		return e.OpRefusal.IsLimit() || (needsValue && out.Type == collection.Bitmap)
	}
}

// rollBack undoes the writes of a transaction's branch, and repeats its reads. The repeated reads count towards the
// branch's limit on work.
//
// The original read results cannot be returned, because they may show the undone writes. The versions of those writes
// will be reused, so a client could see two values with the same version.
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
			// Keep the error reply, if any, of the operation that caused the rollback.
			result.Reply, result.OpRefused = out.Writes[i].Reply, out.Writes[i].OpRefused
			var r *keys.Record
			r, err = e.live(ops[i].Key)
			result.Existed = r != nil
			// Only a write that has a condition or asks for the old value needs the permission to read the record.
			if r != nil && (ops[i].Condition.Guard != command.Unguarded || ops[i].ReturnPrevious) {
				result.Previous, err = e.visible(&ops[i], r)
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
