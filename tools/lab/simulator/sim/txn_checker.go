package sim

import (
	"slices"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/kvnode/store"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/write"
)

// This file turns a bank's calls into the steps of a serial order (txn_order.go).
//
// A recovery may lose what a store had not synced. That includes states which a read or a write within one shard has
// shown to a client. A recovery must lose nothing of a transaction over several shards (X22), and no loss may change
// the sum of the accounts.

// unsyncedResponse is a response that needed no sync.
type unsyncedResponse struct {
	by    *node
	shard ident.ShardID
	index uint64 // the log index that the store had applied when it responded
	at    Time
}

// excuse marks the calls whose results a recovery may have taken back.
func (w *World) excuse(calls []*bankCall, id ident.ShardID, f *metapb.Formation) {
	for _, c := range calls {
		for _, r := range c.unsynced {
			lostPower := slices.ContainsFunc(r.by.powerLosses, func(l powerLoss) bool { return l.at >= r.at })
			mayLose := c.kind == staleRead || lostPower && w.shape.sync != store.SyncAlways
			c.excused = c.excused || mayLose && r.shard == id && r.index > f.BaseIndex
		}
	}
}

// changes returns the effects on a key, oldest first.
func (b *bank) changes(key string) []*effect { return b.checker.history(b.shardOf(key)).changesOf(key) }

// newest returns the last effect on a key.
func (b *bank) newest(key string) *effect { return b.checker.history(b.shardOf(key)).newest(key) }

// checkAnswer makes the checks that need only a call's answer, and no history.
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
	if accounts == len(b.accounts) && !c.writes() && c.kind != keyScan && sum != 0 {
		b.fail("%v shows a wrong sum of %d: %+v", c, sum, s.reads)
	}
	if !c.answer.Succeeded && !slices.ContainsFunc(c.txn.Compare, s.contradicts) {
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

// contradicts reports whether the step has read a state in which a comparison fails.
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

// checkCalls checks all calls against the final histories.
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
	b.checkSerialOrder(steps, b.keys(), b.changes, b.mayDelete)
}

func (b *bank) stepsOf(c *bankCall) []*step {
	switch {
	case c.outcome == refused:
		return nil
	case c.outcome != answered || c.excused:
		return b.unknownSteps(c)
	case c.answersDiffer:
		b.fail("%v was repeated in its session, and got two different results", c)
	case c.options.Quiet:
		return b.quietSteps(c)
	}
	s := c.answeredStep()
	switch c.kind {
	case keyScan, rangeDeletion:
		var each []*step
		for _, r := range s.reads {
			each = append(each, &step{call: c, began: s.began, ended: s.ended, reads: []keyRead{r}})
		}
		return each
	case staleRead:
		b.allowStaleness(s)
	case backupCut: // a restore drops what has expired
		s.showsExpired = true
	case transaction, plainCall, nodeFetch:
	}
	return []*step{s}
}

// allowStaleness widens the interval in which a stale read may appear to happen. The interval has no end, because a
// follower may have applied more than its leader.
func (w *World) allowStaleness(s *step) {
	s.began, s.ended = s.began-staleAge-Time(w.mostSkew-w.leastSkew+1)*millisecond, never
}

// answeredStep is what a call has read and written according to its answer.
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

// compared returns the values that the compared keys had, assuming that all comparisons held.
func (c *bankCall) compared() (reads []keyRead) {
	for _, compare := range c.txn.Compare {
		reads = append(reads, keyRead{key: string(compare.Key), value: c.expected[compare.Condition]})
	}
	return reads
}

// unknownSteps returns the step of a call that got no answer, if the histories contain any value that the call wrote.
// The histories must then contain every write that the call's branch is sure to make.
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

// quietSteps returns the step of a transfer whose answer omits the results of its writes. It takes those results from
// the histories, as unknownSteps does.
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

// mayDelete reports whether a call can have caused a deletion that no answer shows.
func (b *bank) mayDelete(e *effect) bool {
	deletes := func(op *kvpb.TxnOp) bool { return string(op.GetWrite().GetDelete().GetKey()) == e.key }
	return !isAccount(e.key) && slices.ContainsFunc(b.calls, func(c *bankCall) bool {
		open := c.outcome != answered || c.excused
		switch {
		case c.began > e.at, c.outcome == refused:
			return false
		case c.kind == rangeDeletion:
			return open || e.at <= c.ended
		}
		return open && slices.ContainsFunc(c.txn.ThenOps, deletes)
	})
}
