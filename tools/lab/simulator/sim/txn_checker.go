package sim

import (
	"slices"
	"strings"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/kvnode/store"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/write"
)

// This file prepares the calls of the bank workload for the serializability check in txn_order.go.
//
// The check tolerates one kind of loss. A recovery may undo the result of a single-shard read or write, if the store
// had not synced it. But a recovery must never lose any part of a cross-shard transaction (X22), or change the sum of
// the accounts.

// unsyncedResponse describes a response that a store has sent without waiting for a sync. A power failure may lose
// the data that the response showed.
type unsyncedResponse struct {
	by    *node
	shard ident.ShardID
	index uint64 // the log index that the store had applied when it responded
	at    Time
}

// excuse is called after the recovery of a shard. The recovery is allowed to lose some data that clients have seen,
// such as unsynced writes after a power failure. excuse marks the calls that may have seen such data. The checker
// treats their outcomes as unknown.
func (w *World) excuse(calls []*bankCall, id ident.ShardID, f *metapb.Formation) {
	for _, c := range calls {
		for _, r := range c.unsynced {
			lostPower := slices.ContainsFunc(r.by.powerLosses, func(l powerLoss) bool { return l.at >= r.at })
			mayLose := c.kind == staleRead || (lostPower && w.shape.sync != store.SyncAlways)
			c.excused = c.excused || (mayLose && r.shard == id && r.index > f.BaseIndex)
		}
	}
}

// changes returns all writes and deletions of a key, oldest first.
func (b *bank) changes(key string) []*effect { return b.checker.history(b.shardOf(key)).changesOf(key) }

// newest returns the last write or deletion of a key.
func (b *bank) newest(key string) *effect { return b.checker.history(b.shardOf(key)).newest(key) }

// checkAnswer checks that a call's answer is consistent in itself. For example, the balances of all accounts must add
// up to zero, and a failed condition must agree with the values read.
func (b *bank) checkAnswer(c *bankCall) {
	ops := write.Branch(c.txn, c.answer)
	if len(ops) != len(c.answer.Answers) {
		b.fail("%v has %d operations and %d answers", c, len(ops), len(c.answer.Answers))
		return
	}
	s, sum, accounts := c.answeredStep(), int64(0), 0
	for _, r := range s.reads {
		if isAccount(r.key) {
			sum += balance(r.value)
			accounts++
		}
	}
	if accounts == len(b.accounts) && !c.writes() && c.kind != keyScan && c.over == nil && sum != 0 {
		b.fail("%v shows a wrong sum of %d: %+v", c, sum, s.reads)
	}
	if c.kind == backupCut {
		b.checkRange(b.branch, c, s.reads)
		b.checkRange(b.till, c, s.reads)
	}
	if !c.answer.Succeeded && c.over == nil && !slices.ContainsFunc(c.txn.Compare, s.contradicts) {
		b.fail("%v took the else branch, which shows that all comparisons held", c)
	}
	for i, op := range ops {
		w, result := write.Of(op.GetWrite()), write.ResultOf(c.answer.Answers[i].GetWrite())
		ran := c.answer.Applied || i == int(c.answer.FailedOp)
		if ran && w.Condition != nil && result.Applied != conditionHolds(w.Condition, readOf(w.Key, result.Previous)) {
			b.fail("%v: the put of %q found %v, and applied is %v", c, w.Key, result.Previous, result.Applied)
		}
	}
}

// contradicts reports whether one of the reads in s shows that the comparison c is false.
func (s *step) contradicts(c *kvpb.Compare) bool {
	return slices.ContainsFunc(s.reads, func(r keyRead) bool { return r.key == string(c.Key) && !conditionHolds(c.Condition, r) })
}

func conditionHolds(c *kvpb.Condition, r keyRead) bool {
	if c.GetVersion() != 0 {
		return c.GetVersion() == r.version
	}
	return string(c.GetValue()) == r.value
}

func readOf(key []byte, r *kvpb.Record) keyRead {
	return keyRead{string(key), string(r.GetValue()), r.GetVersion()}
}

// checkCalls checks at the end of the run that the balances add up to zero, and that all calls are strictly
// serializable.
func (b *bank) checkCalls() {
	sum := int64(0)
	for _, key := range b.accounts {
		sum += balance(b.newest(key).value)
	}
	if sum != 0 {
		b.fail("the accounts end with a wrong sum of %d", sum)
	}
	var steps []*step
	for _, c := range b.calls {
		steps = append(steps, b.stepsOf(c)...)
	}
	b.checkSerialOrder(steps, b.allKeys(), b.changes, b.mayDelete)
}

func (b *bank) stepsOf(c *bankCall) []*step {
	switch {
	case c.outcome == refused:
		return nil
	case c.outcome != answered || c.excused:
		return b.unknownSteps(c)
	case c.answersDiffer:
		b.fail("%v was repeated in its session, and got two different results", c)
	case c.isQuiet():
		return b.quietSteps(c)
	}
	s := c.answeredStep()
	switch c.kind {
	case keyScan, rangeDeletion:
		if c.flushes {
			s.deletesBlindly = true
			break
		}
		var each []*step
		for _, r := range s.reads {
			each = append(each, &step{call: c, began: s.began, ended: s.ended, reads: []keyRead{r}})
		}
		return each
	case staleRead:
		b.allowStaleness(s)
	case backupCut: // A backup may contain expired records. That is harmless, because a restore drops them.
		s.showsExpired = true
	case transaction, plainCall, nodeFetch, snapshotRead:
	}
	return []*step{s}
}

// allowStaleness widens the time span in which a stale read may take effect, for the serializability check:
//   - The span starts earlier, by the allowed age of the data plus the clock skew.
//   - The span never ends. A follower may show a write before the leader does, so the stale read may have to be
//     ordered after a later read.
func (w *World) allowStaleness(s *step) {
	s.began, s.ended = s.began-staleAge-Time(w.mostSkew-w.leastSkew+1)*millisecond, never
}

// answeredStep works out from the call's answer what the call has read and written. It returns the result as a step.
func (c *bankCall) answeredStep() *step {
	s := &step{call: c, began: c.began, ended: c.ended}
	if c.answer.Succeeded {
		s.reads = c.compared()
	}
	for i, op := range write.Branch(c.txn, c.answer) {
		if get := op.GetGet(); get != nil {
			got := c.answer.Answers[i].GetGet()
			s.reads = append(s.reads, keyRead{string(get.Key), string(got.GetValue()), got.GetVersion()})
			continue
		}
		w, result := write.Of(op.GetWrite()), write.ResultOf(c.answer.Answers[i].GetWrite())
		if w.ReturnPrevious && (c.answer.Applied || i == int(c.answer.FailedOp)) {
			s.reads = append(s.reads, readOf(w.Key, result.Previous))
		}
		if c.answer.Applied && result.Applied && (w.Op == command.Put || result.Previous != nil) {
			s.writes = append(s.writes, keyWrite{string(w.Key), string(w.Value), result.Version, result.ExpiryMs})
		}
	}
	return s
}

// "compared" returns the reads that the transaction's comparisons imply. A comparison that held shows that the key
// had the expected value, just as a read would. Call the method only if all comparisons held.
func (c *bankCall) compared() (reads []keyRead) {
	if c.scanned != nil {
		return slices.Clone(c.scanned)
	}
	for _, compare := range c.txn.Compare {
		reads = append(reads, keyRead{key: string(compare.Key), value: c.expected[compare.Condition]})
	}
	return reads
}

// unknownSteps prepares a call with an unknown outcome for the serializability check. There is no answer, so it looks
// for the call's puts among the writes that the shards have applied. If it finds none, it returns nil.
//
// If it finds one, the whole branch with that put (ThenOps or ElseOps) must have run. The result lists all writes of
// that branch, so the check fails if the transaction was only partly applied.
func (b *bank) unknownSteps(c *bankCall) []*step {
	s := &step{call: c, began: c.began, ended: never}
	branch := c.txn.ElseOps
	switch {
	case slices.ContainsFunc(c.txn.ThenOps, b.tookEffect):
		branch, s.reads = c.txn.ThenOps, c.compared()
	case !slices.ContainsFunc(branch, b.tookEffect):
		return nil
	}
	for _, op := range branch {
		w := write.Of(op.GetWrite())
		key := string(w.Key)
		switch {
		case op.GetGet() != nil, w.Op == command.Delete && s.read(key) == "":
			continue
		case w.Condition != nil && c.txn.NonAtomic && !b.tookEffect(op):
			continue
		case w.Condition != nil:
			s.reads = append(s.reads, keyRead{key: key, value: c.expected[w.Condition]})
		}
		s.writes = append(s.writes, keyWrite{key: key, value: string(w.Value)})
	}
	return []*step{s}
}

// quietSteps prepares a money transfer with the option Quiet for the serializability check. The answer to such a
// transfer omits the results of its writes. So quietSteps looks for those writes among the ones that the shards have
// applied.
func (b *bank) quietSteps(c *bankCall) []*step {
	if moved := slices.ContainsFunc(c.txn.ThenOps, b.tookEffect); moved != (c.answer.Succeeded && c.answer.Applied) {
		b.fail("%v was answered with %v, and its effect is %v", c, c.answer, moved)
	}
	steps := b.unknownSteps(c)
	for _, s := range steps {
		s.ended = c.ended
	}
	return steps
}

// tookEffect reports whether an operation is a put whose value is in the history.
func (b *bank) tookEffect(op *kvpb.TxnOp) bool {
	put := op.GetWrite().GetPut()
	return put != nil && slices.ContainsFunc(b.changes(string(put.Key)), func(e *effect) bool { return e.value == string(put.Value) })
}

// mayDelete reports whether some client call could have caused the deletion e, although no answer shows it. The
// candidates are range deletions, and deletes with an unknown outcome.
func (b *bank) mayDelete(e *effect) bool {
	deletes := func(op *kvpb.TxnOp) bool { return string(op.GetWrite().GetDelete().GetKey()) == e.key }
	return strings.HasPrefix(e.key, notePrefix) && slices.ContainsFunc(b.calls, func(c *bankCall) bool {
		open := c.outcome != answered || c.excused
		switch {
		case c.began > e.at, c.outcome == refused:
			return false
		case c.kind == rangeDeletion:
			return open || e.at <= c.ended || c.flushes // Another router may finish a flush.
		}
		return open && slices.ContainsFunc(c.txn.ThenOps, deletes)
	})
}
