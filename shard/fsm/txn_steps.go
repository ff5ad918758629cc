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

// txns is a shard's side of transactions over shards (docs/internals/transactions.md).
//
// As a participant, the shard stores its part of a transaction at TxnPrepare, and locks the part's keys until
// TxnFinish. As the deciding shard (the home), it decides an attempt in one log entry. That entry is a TxnDecide that
// commits, or the first TxnDecide or TxnAbort that aborts. Every later step for that attempt gets the same answer.
//
// Invariants:
//
//   - No command changes a locked key, and a part runs with the time and feature level at which it was prepared. The
//     part therefore has the results that TxnPrepare reported.
//   - An attempt that was reported as aborted never commits. Until the attempt's deadline, a stored decision prevents
//     the commit. After that, the deadline itself prevents it.
//   - A decision to commit is deleted only by TxnForget.
//   - A command that a lock blocks leaves no trace, not even in its session.
type txns struct {
	table  *Txns
	limits txnLimits
	// aborts are the decisions to abort, ordered by the attempts' deadlines (Attempt.Limit), earliest first.
	aborts []*Decision
	// firstSkipped is the earliest expiry time that Machine.Due has skipped because the key was locked, or zero.
	firstSkipped uint64

	// The following fields say what the next Flush must write and delete.
	fresh, finished []*Part
	decisions       []decisionChange
	// flushed holds the finished parts whose writes are in the open batch. Machine.Committed releases their locks.
	flushed []*Part
}

// txnLimits bound a shard's table of open transactions (X3). The limits affect outcomes, so changing a limit needs a
// new feature level.
//
// Decisions to abort do not count. They cannot be refused, and expire within seconds. If they could fill the table,
// each TxnDecide that was refused for lack of room would lead to yet another abort.
type txnLimits struct{ parts, partBytes, commits int }

var defaultTxnLimits = txnLimits{parts: 4096, partBytes: 64 << 20, commits: 65536}

// Txns returns the table of open transactions, which stays the same for the life of the machine.
func (m *Machine) Txns() *Txns { return m.txns.table }

// applyStep applies one step of a transaction over several shards, in place of applyOnce. Each kind of step uses the
// session table in its own way to recognize retries (X10).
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
	if c.Kind == command.TxnFinish { // the router already got the values from the prepare
		for i := range out.Writes {
			out.Writes[i].OmitValue()
		}
	}
	return out, err
}

// prepare applies a TxnPrepare (X3). The results are not stored in the session table, because a retry can compute
// them again as long as the part is prepared.
func (m *Machine) prepare(c *command.Command, index uint64) (effect.Outcome, error) {
	t := &m.txns
	if p := t.table.prepared[c.Step.ID]; p != nil {
		return m.evaluatePart(p, (*effect.Evaluator).Prepare)
	}
	if stored, known := m.lookupStep(c); known {
		return effect.Outcome{Refusal: cmp.Or(stored.Refusal, effect.PartGone)}, nil
	}
	if why := m.refusalByMode(c); why != 0 {
		return effect.Outcome{Refusal: why}, nil
	}
	if l := m.conflict(c); l != nil {
		return m.refuseLocked(l), nil
	}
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
	return m.try(c)
}

// try makes a dry run of a newly prepared part of a transaction. A dry run changes nothing but the work budget of the
// log entry. A replica that need not return the results therefore skips the dry run, unless a later command depends
// on that budget. Plain writes are not charged to the budget, because their size bounds their work.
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

// decide applies a TxnDecide (X4).
func (m *Machine) decide(c *command.Command, index uint64) (effect.Outcome, error) {
	decided, known := m.recall(c)
	if known || c.Step.Limit <= m.state.Time {
		return m.abortUnlessCommitted(c, decided), nil
	}
	if why := m.refusalByMode(c); why != 0 {
		return effect.Outcome{Refusal: why}, nil
	}
	if len(m.txns.table.commits) >= m.txns.limits.commits {
		return effect.Outcome{Refusal: effect.TxnsFull}, nil
	}
	if l := m.conflict(c); l != nil {
		decided.Lock = l.blocker().Lock()
		return m.abortUnlessCommitted(c, decided), nil
	}
	result, err := m.runAtHome(c)
	if err != nil {
		return effect.Outcome{}, err
	}
	if result.Refusal == effect.EntryBudgetExceeded { // the attempt stays undecided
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

// runAtHome runs in the shard that decides a transaction, its home. It chooses the branch for the whole transaction,
// and runs this shard's operations of that branch.
func (m *Machine) runAtHome(c *command.Command) (effect.Outcome, error) {
	if done, err := m.reapFieldsOf(c); !done {
		return effect.Outcome{Refusal: effect.EntryBudgetExceeded}, err
	}
	compared, err := m.evaluator.Compare(c)
	if err != nil {
		return effect.Outcome{}, err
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

// recall looks up the attempt of a TxnDecide or TxnAbort in the session and among the stored decisions, and
// reports whether either knows it. After TxnForget, only the session still knows of a commit (X10).
func (m *Machine) recall(c *command.Command) (decided *effect.StepOutcome, known bool) {
	stored, known := m.lookupStep(c)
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

func (m *Machine) lookupStep(c *command.Command) (stored effect.Outcome, known bool) {
	if c.Session.Client == 0 {
		return effect.Outcome{}, false
	}
	return m.sessions.lookup(c, m.state.Time)
}

// abortUnlessCommitted completes a TxnDecide or TxnAbort. It makes sure that an attempt which has
// not committed never will.
func (m *Machine) abortUnlessCommitted(c *command.Command, decided *effect.StepOutcome) effect.Outcome {
	if !decided.Committed && c.Step.Limit > m.state.Time && m.txns.table.decision(c.Step.ID) == nil {
		m.addDecision(&Decision{Attempt: c.Step.Attempt, DecidedMs: m.state.Time})
	}
	return effect.Outcome{Applied: true, Time: m.state.Time, Step: decided}
}

// finish applies a TxnFinish (X5).
func (m *Machine) finish(step *command.Step) (effect.Outcome, error) {
	p := m.txns.table.prepared[step.ID]
	if p == nil {
		return effect.Outcome{Applied: true}, nil
	}
	m.txns.table.finishPart(p)
	m.txns.finished = append(m.txns.finished, p)
	if !step.Commit {
		return effect.Outcome{Applied: true}, nil
	}
	return m.evaluatePart(p, func(e *effect.Evaluator, c *command.Command) (effect.Outcome, error) {
		return e.RunPart(c, step.Else, &command.Others{})
	})
}

// evaluatePart decodes the command of a prepared part, and passes it to the callback together with an evaluator. That
// evaluator uses the time and feature level at which the part was prepared.
func (m *Machine) evaluatePart(p *Part, run func(*effect.Evaluator, *command.Command) (effect.Outcome, error)) (effect.Outcome, error) {
	buffers := command.BorrowBuffers()
	defer buffers.Release()
	_, c, err := decodePart(p.data, buffers)
	if err != nil {
		return effect.Outcome{}, fmt.Errorf("transaction %v: %w", p.ID, err)
	}
	e := effect.Evaluator{Store: recordsAt{records: records{m}, nowMs: p.PreparedMs, level: p.level}}
	out, err := run(&e, &c)
	m.evaluator.Work += e.Work
	m.evaluator.Copied += e.Copied
	m.evaluator.Created += e.Created
	return out, err
}

// recordsAt is the machine's effect.Store, but with the time and feature level at which a transaction was prepared.
type recordsAt struct {
	records
	nowMs uint64
	level level.Level
}

func (s recordsAt) Get(key []byte) (r *keys.Record, expired bool, err error) {
	r, _, err = s.records.Get(key)
	return r, r != nil && r.Expired(s.nowMs), err
}

func (s recordsAt) Now() uint64        { return s.nowMs }
func (s recordsAt) Level() level.Level { return s.level }

// forget applies a TxnForget (X8).
func (m *Machine) forget(attempts []command.Attempt) effect.Outcome {
	for i := range attempts {
		if d := m.txns.table.commits[attempts[i].ID]; d != nil {
			m.removeDecision(d)
		}
	}
	return effect.Outcome{Applied: true}
}

// dropLapsedAborts deletes the decisions to abort whose deadline (Attempt.Limit) has passed. They are no longer
// needed, because the shard refuses to commit an attempt after its deadline (X8).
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

// index adds a decision to the table.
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

// releaseParts unlocks the keys of the transactions that a committed batch has finished. Records that expired while
// they were locked can then be reaped (X6).
func (m *Machine) releaseParts() {
	t := &m.txns
	t.table.release(t.flushed)
	clear(t.flushed)
	t.flushed = t.flushed[:0]
	if t.firstSkipped != 0 {
		m.expiry.due = min(m.expiry.due, t.firstSkipped)
		t.firstSkipped = 0
	}
}

// skipsLocked reports whether Machine.Due must skip an expired key because the key is locked. It remembers the
// expiry, so that Machine.Due finds the key again once the lock is released.
func (m *Machine) skipsLocked(key []byte, expiry uint64) bool {
	if m.lockOn(key, true) == nil {
		return false
	}
	m.txns.firstSkipped = min(cmp.Or(m.txns.firstSkipped, expiry), expiry)
	return true
}
