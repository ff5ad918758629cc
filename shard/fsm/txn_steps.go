package fsm

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/effect"
	"github.com/miruvor/miruvor/shard/keys"
)

// txns is a shard's state for transactions over several shards (docs/internals/transactions.md). The shard can have
// one of two roles in such a transaction.
//
// A participant stores its part of the transaction at TxnPrepare, and locks the keys until TxnFinish. The home shard
// decides whether an attempt commits or aborts, when it applies a TxnDecide or TxnAbort. The first decision is final,
// and later commands for that attempt get the same answer.
//
// Invariants:
//
//   - A prepared transaction has the results that TxnPrepare reported. Its keys cannot change, and it runs with the
//     time and feature level of the TxnPrepare.
//   - An attempt that was reported as aborted never commits. A stored decision prevents the commit until the
//     attempt's deadline has passed.
//   - Only TxnForget deletes a decision to commit.
//   - If a lock blocks a command, the command changes no key, and its session stores no outcome.
type txns struct {
	table  *Txns
	limits txnLimits
	// The slice "aborts" holds the stored decisions of aborted transaction attempts. Each is deleted at its attempt's
	// deadline (Attempt.Limit), so the slice is sorted by deadline, earliest first.
	aborts []*Decision
	// firstSkipped is the earliest expiry time among the keys that could not be removed because they were locked. It
	// is zero if there are no such keys. When locks are released, the scan for expired keys restarts from this time.
	firstSkipped uint64

	// These three fields hold work for the next Flush:
	//   - "fresh" lists newly prepared transactions, which must be stored.
	//   - "finished" lists finished transactions, whose records must be deleted.
	//   - "decisions" lists the commit and abort decisions to store or delete.
	fresh, finished []*Part
	decisions       []decisionChange
	// The slice "flushed" holds finished transactions whose writes Flush has added to an engine batch. Once that
	// batch is committed, Machine.Committed releases their locks.
	flushed []*Part
}

// txnLimits holds the limits of a shard, such as the number of prepared transactions, their total size, and the number of
// stored commit decisions (X3). The limits affect outcomes, so changing a limit needs a new feature level.
//
// Abort decisions count towards no limit, for three reasons:
//   - An abort must never be refused.
//   - Its record expires within seconds.
//   - Refused transactions are aborted, so counting aborts could keep a full shard full.
type txnLimits struct {
	parts, partBytes, commits int
	// These bound the records and the bytes of strings that the ranges of one command may have (X39).
	rangeRecords int
	rangeBytes   uint64
}

var defaultTxnLimits = txnLimits{
	parts: 4096, partBytes: 64 << 20, commits: 65536, rangeRecords: command.MaxRangeRecords, rangeBytes: command.MaxTxnRead,
}

// Txns returns the table of the shard's open transactions. Every call returns the same pointer, so the caller may
// keep it.
func (m *Machine) Txns() *Txns { return m.txns.table }

// applyStep applies one step, such as TxnPrepare, of a transaction over several shards. These commands bypass the
// general check for retries in applyOnce, because each kind of step recognizes retries in its own way (X10).
func (m *Machine) applyStep(c *command.Command, index uint64) (out effect.Outcome, err error) {
	if m.exceedsEntryBudget(c) {
		return effect.Outcome{Refusal: effect.EntryBudgetExceeded}, nil
	}
	switch c.Kind {
	case command.TxnPrepare:
		out, err = m.prepare(c, index)
	case command.TxnDecide:
		out, err = m.decide(c, index)
	case command.TxnAbort:
		decided, _ := m.recall(c)
		out = m.abortUnlessCommitted(c, decided)
	case command.TxnFinish:
		out, err = m.finish(c.Step)
	case command.TxnForget:
		out = m.forget(c.Step.Forget)
	default:
		out.Refusal = effect.Unsupported
	}
	m.overlay.accept()
	m.bytesReturned += out.BytesReturned()
	// The response to a TxnFinish needs no values, so drop them. The router has already received the values of the
	// transaction's reads in the response to TxnPrepare.
	if c.Kind == command.TxnFinish {
		for i := range out.Writes {
			out.Writes[i].OmitValue()
		}
	}
	return out, err
}

// prepare applies a TxnPrepare, which stores this shard's operations of a transaction and locks their keys (X3). It
// returns the results that the operations will have. These results are not stored for retries: the locked keys cannot
// change, so a retry simply computes the results again.
func (m *Machine) prepare(c *command.Command, index uint64) (effect.Outcome, error) {
	t := &m.txns
	switch p := t.table.prepared[c.Step.ID]; {
	case p == nil:
	case p.IsFlush:
		return m.confirmFlush(p), nil
	default:
		return m.evaluatePart(p, (*effect.Evaluator).Prepare)
	}
	if stored, known := m.lookupRetry(c); known {
		return effect.Outcome{Refusal: cmp.Or(stored.Refusal, effect.PartGone)}, nil
	}
	if why, reply := m.admit(c); why != 0 {
		return effect.Outcome{Refusal: why, Reply: reply}, nil
	}
	if l := m.conflict(c); l != nil {
		return m.refuseLocked(l), nil
	}
	if f, err := m.meetFreezes(c); f.ID != 0 || err != nil {
		return refuseFrozen(f), err
	}
	c.Step.FrozenMs = m.frozen.nowMs
	if done, err := m.reapFieldsOf(c); !done {
		return effect.Outcome{Refusal: effect.EntryBudgetExceeded}, err
	}
	p, err := m.newPart(c, encodePart(c, m.state.Time, m.state.Level), m.state.Time, m.state.Level)
	if err != nil {
		return effect.Outcome{}, err
	}
	if len(t.table.prepared) >= t.limits.parts || t.table.partBytes+p.Bytes() > t.limits.partBytes {
		return effect.Outcome{Refusal: effect.TxnsFull}, nil
	}
	t.table.addPart(p)
	t.fresh = append(t.fresh, p)
	if c.Session.Client != 0 {
		m.sessions.record(c, &effect.Outcome{Applied: true}, index, m.state.Time)
	}
	if p.IsFlush {
		return m.confirmFlush(p), nil
	}
	return m.try(c)
}

// try computes the results of a newly prepared transaction in a dry run. Only the replica that answers the router
// needs the results.
//
// The other replicas usually need the dry run's cost. It counts towards the log entry's limit on work, and so decides
// whether later commands are refused. They can skip the dry run in two cases:
//   - The command is the last in its entry.
//   - The transaction has only simple writes, whose cost is bounded by their size. No replica counts that cost.
func (m *Machine) try(c *command.Command) (effect.Outcome, error) {
	counts := c.PartMayAmplify()
	if m.outcomeUnused && (m.lastCommand || !counts) {
		return effect.Outcome{Applied: true}, nil
	}
	work, copied := m.evaluator.Work, m.evaluator.Copied
	out, err := m.evaluator.Prepare(c)
	if !counts {
		m.evaluator.Work, m.evaluator.Copied = work, copied
	}
	return out, err
}

// decide applies a TxnDecide, which settles whether a transaction over several shards commits or aborts (X4).
func (m *Machine) decide(c *command.Command, index uint64) (effect.Outcome, error) {
	decided, known := m.recall(c)
	if known || c.Step.Limit <= m.state.Time || m.predatesReset(c.Step.Limit) {
		return m.abortUnlessCommitted(c, decided), nil
	}
	if why, reply := m.admit(c); why != 0 {
		return effect.Outcome{Refusal: why, Reply: reply}, nil
	}
	if len(m.txns.table.commits) >= m.txns.limits.commits {
		return effect.Outcome{Refusal: effect.TxnsFull}, nil
	}
	if l := m.conflict(c); l != nil {
		decided.Lock = l.blocker().Lock()
		return m.abortUnlessCommitted(c, decided), nil
	}
	if f, err := m.meetFreezes(c); f.ID != 0 || err != nil {
		return refuseFrozen(f), err
	}
	result, err := m.runAtHome(c)
	if err != nil {
		return effect.Outcome{}, err
	}
	// Earlier commands may have used up this log entry's budget for work or for stored outcomes. If so, leave the
	// transaction undecided, so that the command can be retried in a later entry.
	if result.Refusal == effect.EntryBudgetExceeded {
		return effect.Outcome{Refusal: result.Refusal}, nil
	}
	m.bytesReturned += result.BytesReturned()
	if c.Session.Client != 0 {
		m.sessions.record(c, &result, index, m.state.Time)
	}
	decided.Result, decided.ResultOf = &result, c.Step.ID
	if result.Applied {
		decided.Committed, decided.Else, decided.Participants = true, result.Else, c.Step.Participants
		m.addDecision(&Decision{
			Attempt: c.Step.Attempt, DecidedMs: m.state.Time, Committed: true, Else: result.Else, Participants: c.Step.Participants,
		})
	}
	return m.abortUnlessCommitted(c, decided), nil
}

// runAtHome runs a transaction's operations on its home. It takes the "then" branch if the comparisons hold on all
// shards, and otherwise the "else" branch.
func (m *Machine) runAtHome(c *command.Command) (effect.Outcome, error) {
	if done, err := m.reapFieldsOf(c); !done {
		return effect.Outcome{Refusal: effect.EntryBudgetExceeded}, err
	}
	compared, err := m.evaluator.Compare(c)
	if err != nil || compared.Refusal != 0 {
		return compared, err
	}
	if !compared.Else && c.Step.Else {
		compared.Else, compared.FailedHash = true, c.Step.Hash
	}
	result, err := m.evaluator.RunPart(c, compared.Else, c.Step.OthersOf(compared.Else))
	if err != nil {
		return effect.Outcome{}, err
	}
	result.FailedHash = compared.FailedHash
	if why := m.unkept(c, &result); why != 0 {
		return effect.Outcome{Refusal: why, Else: result.Else, FailedHash: result.FailedHash}, records{m}.Rollback()
	}
	return result, nil
}

// recall looks up whether the transaction attempt in a TxnDecide or TxnAbort has already committed or aborted. It
// checks the shard's stored decisions. TxnForget may have deleted the decision, so recall also checks the outcomes
// stored for the client's retries (X10).
//
// "known" is true if a decision or an outcome was found, or if the client's session has expired. The attempt must
// then not run.
func (m *Machine) recall(c *command.Command) (decided *effect.StepOutcome, known bool) {
	stored, known := m.lookupRetry(c)
	decided = stored.Step
	if decided == nil {
		decided = &effect.StepOutcome{SessionExpired: known}
	}
	if decided.ResultOf == c.Step.ID && decided.Result.Applied {
		decided.Committed, decided.Else = true, decided.Result.Else
	}
	d := m.txns.table.decision(c.Step.ID)
	if d != nil && d.Committed {
		decided.Committed, decided.Else, decided.Participants = true, d.Else, d.Participants
	}
	return decided, known || d != nil
}

// abortUnlessCommitted aborts a transaction attempt unless it has committed. It returns the outcome for the TxnDecide
// or TxnAbort command.
//
// It stores the abort, so that the attempt cannot commit later. It stores nothing if an earlier decision or a missed
// deadline already prevents the commit.
func (m *Machine) abortUnlessCommitted(c *command.Command, decided *effect.StepOutcome) effect.Outcome {
	if !decided.Committed && c.Step.Limit > m.state.Time && m.txns.table.decision(c.Step.ID) == nil {
		m.addDecision(&Decision{Attempt: c.Step.Attempt, DecidedMs: m.state.Time})
	}
	return effect.Outcome{Applied: true, Time: m.state.Time, Step: decided}
}

// finish applies a TxnFinish, which commits or discards the operations that a transaction has prepared on this shard
// (X5).
func (m *Machine) finish(step *command.Step) (effect.Outcome, error) {
	p := m.txns.table.prepared[step.ID]
	if p == nil {
		return effect.Outcome{Applied: true}, nil
	}
	if p.IsFlush && step.Commit {
		if done, err := m.deleteFlushed(p); !done {
			return effect.Outcome{Refusal: effect.EntryBudgetExceeded}, err
		}
	}
	m.txns.table.finishPart(p)
	m.txns.finished = append(m.txns.finished, p)
	if !step.Commit || p.IsFlush {
		return effect.Outcome{Applied: true}, nil
	}
	return m.evaluatePart(p, func(e *effect.Evaluator, c *command.Command) (effect.Outcome, error) {
		return e.RunPart(c, step.Else, &command.Others{})
	})
}

// evaluatePart decodes the stored command of a prepared transaction, and passes it to the callback together with an
// evaluator to run it. The evaluator uses the time and feature level at which the transaction was prepared.
func (m *Machine) evaluatePart(p *Part, run func(*effect.Evaluator, *command.Command) (effect.Outcome, error)) (effect.Outcome, error) {
	buffers := command.BorrowBuffers()
	defer buffers.Release()
	_, c, err := decodePart(p.data, buffers)
	if err != nil {
		return effect.Outcome{}, fmt.Errorf("transaction %v: %w", p.ID, err)
	}
	e := effect.Evaluator{Store: recordsAt{records: records{m}, part: p}, WalkRanges: m.evaluator.WalkRanges}
	out, err := run(&e, &c)
	m.evaluator.Work += e.Work
	m.evaluator.Copied += e.Copied
	m.evaluator.Created += e.Created
	return out, err
}

// recordsAt is the machine's effect.Store, but with the time and feature level at which a transaction was prepared.
type recordsAt struct {
	records
	part *Part
}

func (s recordsAt) Get(key []byte) (r *keys.Record, expired bool, err error) {
	r, _, err = s.records.Get(key)
	return r, r != nil && r.Expired(s.Now()), err
}

func (s recordsAt) Write(c effect.Change) (uint64, error) {
	return s.writeAt(&c, s.Now(), s.part.PreparedMs)
}

func (s recordsAt) Now() uint64        { return s.part.nowMs }
func (s recordsAt) Level() level.Level { return s.part.level }

// forget applies a TxnForget, which deletes the stored commit decisions of completed transactions (X8).
func (m *Machine) forget(attempts []command.Attempt) effect.Outcome {
	for i := range attempts {
		if d := m.txns.table.commits[attempts[i].ID]; d != nil {
			m.removeDecision(d)
		}
	}
	return effect.Outcome{Applied: true}
}

// The shard keeps a record of each aborted transaction attempt, so that the attempt cannot commit later.
// dropLapsedAborts deletes such a record once the attempt's deadline (Attempt.Limit) has passed. From then on, the
// deadline alone prevents a commit (X8).
func (m *Machine) dropLapsedAborts() {
	t := &m.txns
	for len(t.aborts) > 0 && t.aborts[0].Limit <= m.state.Time {
		m.removeDecision(t.aborts[0])
		t.aborts[0] = nil
		t.aborts = t.aborts[1:]
	}
}

func (m *Machine) addDecision(d *Decision) {
	m.txns.index(d)
	m.txns.decisions = append(m.txns.decisions, decisionChange{Decision: d})
}

// index adds a transaction's decision to the in-memory table. An abort also goes into t.aborts, which is sorted by
// deadline.
func (t *txns) index(d *Decision) {
	t.table.addDecision(d)
	if !d.Committed {
		at, _ := slices.BinarySearchFunc(t.aborts, d.Limit+1, func(d *Decision, limit uint64) int { return cmp.Compare(d.Limit, limit) })
		t.aborts = slices.Insert(t.aborts, at, d)
	}
}

func (m *Machine) removeDecision(d *Decision) {
	m.txns.table.removeDecision(d)
	m.txns.decisions = append(m.txns.decisions, decisionChange{Decision: d, removed: true})
}

// releaseParts runs after an engine commit, and unlocks the keys of the transactions that finished in that batch.
// Records that expired while they were locked can then be removed (X6).
func (m *Machine) releaseParts() {
	t := &m.txns
	t.table.release(t.flushed)
	clear(t.flushed)
	t.flushed = t.flushed[:0]
	if t.firstSkipped != 0 {
		m.expiry.rewind(t.firstSkipped)
		t.firstSkipped = 0
	}
}

// skipsLocked reports whether an expired key is locked, and so cannot be removed yet. It remembers the expiry, so
// that the scan for expired keys returns to the key once the lock is released.
func (m *Machine) skipsLocked(key []byte, expiry uint64) bool {
	if m.lockOn(key, true) == nil {
		return false
	}
	m.txns.firstSkipped = min(cmp.Or(m.txns.firstSkipped, expiry), expiry)
	return true
}
