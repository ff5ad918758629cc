package fsm

import (
	"cmp"
	"errors"
	"fmt"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/internal/process/invariant"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/effect"
	"github.com/miruvor/miruvor/shard/engine"
	"github.com/miruvor/miruvor/shard/keys"
	"github.com/miruvor/miruvor/shard/raftlog"
)

// Machine is a shard's state machine: it applies log entries to the replica's space. Only one goroutine, its applier,
// may use it.
//
// An engine commit is costly, so the applier fills one batch from many entries and many machines. Replicas divide the
// entries into batches differently, yet all must store the same bytes. So a command must see the earlier writes of
// its own batch. It finds them in a buffer called the overlay. For each batch the applier calls, in this order:
//
//  1. Apply, for each Run of entries. It evaluates the commands and sets the outcomes of their proposals.
//  2. Flush, which adds the overlay, the journal, the sessions and the applied state to the batch.
//  3. The engine's Commit.
//  4. Committed, which empties the overlay and releases locks. Doing that before step 3 would let commands and
//     readers miss the batch's writes.
//
// The applier answers the proposals only after step 4, so that a client's next read finds its write.
//
// Invariants:
//
//   - The space's contents depend on the entries alone (R38). Time and feature level come from the log, and no limit
//     that decides an outcome depends on where a batch ends.
//   - The applied index is in the same batch as the effects up to it (R3), and a batch ends only between entries.
//     After a crash each entry is thus applied wholly or not at all. A store may write that batch in parts (R102).
//   - Each write takes the next version number. The numbers of writes that are rolled back are used again.
//   - Nothing is applied after the entry that removed the replica from its group (R23).
//   - Once a split has handed the shard over to its children, entries only advance the applied position (S12).
//   - An error leaves the machine inconsistent. Only Stop and Close may follow.
type Machine struct {
	shard ident.ShardID
	peer  ident.PeerID
	view  engine.View
	// observer is told of each write. It is nil unless the view implements Observer, as it does in the simulator.
	observer Observer
	// committedState and committedConf are the machine's state and configuration as of the last engine commit.
	committedState State
	committedConf  Configuration
	stopped        error

	state    State
	conf     Configuration
	overlay  overlay
	trees    trees
	pauses   pauses
	cached   cacheUser
	expiry   expiries
	frozen   freezeClock
	counters counters
	sessions sessions
	feed     feed
	txns     txns
	uploads  []upload
	journal  journal
	// draftedPages counts the pages that the current entry has written for edits (C45).
	draftedPages uint32
	// timeline differs from storedTimeline until the next Flush.
	timeline, storedTimeline *Timeline
	// evaluator runs commands on the machine's records. It also adds up their cost, which is limited for each log
	// entry.
	evaluator effect.Evaluator
	// glancedBytes is the size of the records of which the current command has needed only the version and the expiry.
	// It depends on what is buffered, so it counts towards the [Cost], and towards no limit.
	glancedBytes  int64
	savepoint     savepoint
	bytesReturned int  // the size of the replies and old values that the current entry returns
	loaded        bool // set once Machine.Load has run
	changed       bool // set if Machine.conf has changed since the last Flush
	outcomeUnused bool // set if no proposal waits for the outcome of the current command
	// lastCommand is set while the last command of a log entry runs. If that command is a TxnPrepare, followers skip
	// its dry run (Machine.try). They also skip a transaction that only validates reads. They need either only to
	// compute how much work remains allowed for later commands in the entry.
	lastCommand bool
	nodes       nodesOf // reads a collection's tree nodes; reused for each op
	key         []byte  // a reused buffer for engine keys
	value       []byte  // a reused buffer for encoded values
}

// NewMachine returns the state machine of one replica. "view" gives access to the replica's space, and is kept until
// Close. The arguments s and c must be the state and Raft configuration that are stored in that space.
func NewMachine(shard ident.ShardID, peer ident.PeerID, view engine.View, s State, c Configuration) *Machine {
	s.Level = level.Of(s.Level)
	m := &Machine{shard: shard, peer: peer, view: view, state: s, conf: c, sessions: newSessions(defaultSessionLimits)}
	m.committedState, m.committedConf = s, c
	m.timeline = &Timeline{}
	m.storedTimeline = m.timeline
	m.observer, _ = view.(Observer)
	m.evaluator.Store = records{m}
	m.evaluator.WalkRanges = m.walkRanges
	m.evaluator.Etcds = etcds{m}
	m.evaluator.IsReadOnly = func() bool { return m.state.Mode.Kind == command.ReadOnly }
	m.evaluator.Glance = records{m}.glance
	m.evaluator.Pause = m.pauses.ifDue
	m.txns = txns{table: newTxns(s.Version()), limits: defaultTxnLimits}
	return m
}

// State returns the machine's applied state. It includes the entries whose batch is not yet committed to the engine.
func (m *Machine) State() State { return m.state }

// Configuration returns the membership that the machine has applied.
func (m *Machine) Configuration() Configuration { return m.conf }

// Space is where the machine writes.
func (m *Machine) Space() engine.Space { return m.view.Space() }

// View returns the view through which the machine reads its space. Writes appear in it only once they are committed
// to the engine.
func (m *Machine) View() engine.View { return m.view }

// Close releases the view.
func (m *Machine) Close() {
	m.view.Release()
}

// Stop makes all further work of the machine fail with the given error. It resets the machine's State and
// Configuration to those of the last engine commit. Do not call it between Flush and the commit of the flushed batch.
func (m *Machine) Stop(cause error) {
	m.state, m.conf = m.committedState, m.committedConf
	m.stopped = cmp.Or(m.stopped, cause)
}

// Stopped returns the error that was passed to Stop, or nil.
func (m *Machine) Stopped() error { return m.stopped }

// Apply executes the commands in a series of committed entries, and sets the outcomes of their proposals. It may be
// called several times for one engine batch; call Flush after the last time.
func (m *Machine) Apply(run *Run) error {
	m.pauses = pauses{pauser: run.Pauser, everyBytes: run.PauseBytes}
	defer func() { m.pauses = pauses{} }()
	if err := m.Load(); err != nil {
		return fmt.Errorf("shard %v: %w", m.shard, err)
	}
	m.cached.cache = cmp.Or(m.cached.cache, run.Cache)
	bound := run.Bound
	for i := range run.Entries {
		if m.conf.Left(m.peer) {
			run.Bound = run.Bound[:len(run.Bound)-len(bound)]
			run.Beyond = bound
			bound = nil
			break
		}
		e := run.Entries[i]
		invariant.True(e.GetIndex() == m.state.Applied.Index+1,
			"machine of shard %v applies %d after %d", m.shard, e.GetIndex(), m.state.Applied.Index)
		var proposals []*Proposal
		if len(bound) > 0 && bound[0].Index == e.GetIndex() {
			proposals, bound = bound[0].Proposals, bound[1:]
		}
		m.journal.add(e, &m.state, &m.conf)
		written := len(m.overlay.written)
		if err := m.applyEntry(e, run, proposals); err != nil {
			return fmt.Errorf("shard %v, entry %d of term %d: %w", m.shard, e.GetIndex(), e.GetTerm(), err)
		}
		if m.feed.Recording {
			m.record(m.overlay.written[written:])
		}
		m.state.Applied = raftlog.Position{Index: e.GetIndex(), Term: e.GetTerm()}
		run.Full = m.isFull()
		if run.Flusher != nil && run.Full {
			if err := run.Flusher.FlushEarly(m); err != nil {
				return err
			}
		}
	}
	invariant.True(len(bound) == 0, "machine of shard %v: proposals bound to no entry of the run", m.shard)
	run.Time = m.state.Time
	return nil
}

// Flush adds to the engine batch all data and metadata that Apply has changed since the last batch (R3).
func (m *Machine) Flush(b engine.Batch) error {
	// Publish the newest version before the batch commits. Otherwise a reader could see a write whose version is
	// above Txns.LastWrite (X12).
	m.txns.table.lastWrite.Store(m.state.Version())
	m.flushAll(b)
	m.journal.flush(b, m.shard)
	m.flushTrees(b)
	b.Put(m.view.Space(), keys.State, m.state.encode())
	m.flushExpiryCount(b)
	m.counters.flush(b, m.view.Space())
	m.flushSessions(b)
	m.flushTxns(b)
	m.flushTimeline(b)
	m.flushAncestry(b)
	if m.feed.tailChanged || m.feed.boundsChanged {
		m.flushFeed(b)
	}
	if !m.changed {
		return nil
	}
	m.changed = false
	b.Put(m.view.Space(), keys.Configuration, m.conf.encode())
	if m.conf.End != nil {
		b.Put(m.view.Space(), keys.End, m.conf.End.encode())
	}
	return nil
}

// Load initializes the machine's in-memory state from the engine. Further calls do nothing. NewMachine does not call
// Load, because only the goroutine that applies entries may block on the engine.
func (m *Machine) Load() error {
	if m.loaded || m.stopped != nil {
		return m.stopped
	}
	if err := m.loadExpiries(); err != nil {
		return err
	}
	if err := m.loadTrees(); err != nil {
		return err
	}
	if err := m.counters.load(m.view); err != nil {
		return err
	}
	if err := m.loadSessions(); err != nil {
		return err
	}
	if err := m.loadFeed(); err != nil {
		return err
	}
	if err := m.loadTxns(); err != nil {
		return err
	}
	if err := m.loadUploads(); err != nil {
		return err
	}
	if err := m.loadTimeline(); err != nil {
		return err
	}
	m.loaded = true
	m.txns.table.loaded.Store(true)
	return nil
}

func (m *Machine) reconfigure(e *raftpb.Entry, run *Run) error {
	next, err := m.conf.After(e)
	var rejected *rejectedChange
	if errors.As(err, &rejected) {
		return nil
	}
	if err != nil {
		return err
	}
	m.conf, m.changed = next.Conf, true
	run.Changes = append(run.Changes, next)
	return nil
}

// raiseFence applies a fence. From then on, membership changes that carry a lower fence are rejected.
func (m *Machine) raiseFence(f command.Fence, run *Run) {
	if m.conf.Fence.Less(f) {
		m.conf.Fence, m.changed = f, true
		run.Changes = append(run.Changes, Reconfiguration{Conf: m.conf})
	}
}

// Committed tells the machine that the batch has been written.
func (m *Machine) Committed() {
	m.committedState, m.committedConf = m.state, m.conf
	m.txns.table.Absences.end(m.overlay.written)
	m.overlay.clear()
	m.trees.clear()
	m.counters.shrink()
	if len(m.txns.flushed) > 0 {
		m.releaseParts()
	}
}

func (m *Machine) applyEntry(e *raftpb.Entry, run *Run, proposals []*Proposal) error {
	if m.conf.End != nil {
		refuseAfterEnd(proposals)
		return nil
	}
	if e.GetType() != raftpb.EntryNormal {
		return m.reconfigure(e, run)
	}
	if len(e.Data) == 0 {
		return nil // a new leader's first entry
	}
	h, d, err := command.Decode(e.Data)
	if errors.Is(err, command.ErrNewerFormat) {
		return err
	}
	if h.Level > m.state.Level {
		if err := level.Check("this store", cmp.Or(run.Newest, level.Newest), h.Level); err != nil {
			return err
		}
	}
	m.sessions.writes, m.sessions.level = h.Count, m.state.Level
	m.evaluator.Work, m.bytesReturned, m.overlay.keptBytes, m.draftedPages = 0, 0, 0, 0
	if err == nil {
		if h.ColdStart && m.state.Level >= level.ColdStarts {
			m.startCold(h)
		}
		m.noteEntryTime(h.Time)
		m.state.Time = max(m.state.Time, h.Time)
		m.thawLapsed()
		m.state.LastLeader = LastLeader{Term: e.GetTerm(), Leader: h.Proposer}
	}
	m.evaluator.WantsEdits = m.feed.IsHeld(m.state.Time)
	d.Buffers = command.BorrowBuffers()
	defer d.Buffers.Release()
	var c command.Command
	n, before := 0, m.state.counter()
	for ; err == nil && d.Next(&c); n++ {
		// Refuse the command if its entry needs a higher feature level than the shard has (L3). RaiseLevel is exempt,
		// because it is the command that takes the shard to the higher level.
		if h.Level > m.state.Level && c.Kind != command.RaiseLevel {
			if n < len(proposals) {
				proposals[n].Outcome = effect.Outcome{Refusal: effect.AboveLevel}
			}
			continue
		}
		if c.Kind == command.RaiseFence {
			m.raiseFence(c.Fence, run)
			continue
		}
		if c.Kind == command.Mark || c.Kind == command.EndShard {
			m.applySplit(&c, e, run)
			continue
		}
		if c.Kind == command.Verify {
			run.Verify = c.Value
			continue
		}
		run.SetsGate = run.SetsGate || c.Kind == command.SetGate || c.Kind == command.SetMajoritySync
		m.outcomeUnused, m.lastCommand = len(proposals) == 0, n == h.Count-1
		m.overlay.commit = uint32(n)
		m.notePastExpiries(&c)
		mark := m.beginCost(&c)
		outcome, err := m.applyOnce(&c, e.GetIndex())
		m.frozen = freezeClock{}
		if err != nil {
			return err
		}
		if n < len(proposals) {
			proposals[n].Outcome = outcome
			proposals[n].Cost = m.cost(mark)
		}
	}
	m.extendAncestry(h.HistoryID, before)
	m.sessions.finishEntry(m.state.Time)
	m.dropLapsedAborts()
	if err := m.dropLapsedUploads(); err != nil {
		return err
	}
	// If this replica proposed the entry, check that each proposal had a command. Commands are missing only if memory
	// corruption has damaged the entry, so that decoding stopped early. Even then the replicas do not diverge,
	// because they all stop at the same command.
	invariant.True(len(proposals) == 0 || len(proposals) == n,
		"shard %v, entry %d: %d proposals wait for %d commands (%v)", m.shard, e.GetIndex(), len(proposals), n, d.Err())
	return nil
}

// apply executes a command. Range deletions and commands that concern the whole shard are handled here. All others go
// to m.evaluator, which refuses unknown kinds.
func (m *Machine) apply(c *command.Command) (out effect.Outcome, err error) {
	if m.exceedsEntryBudget(c) {
		return effect.Outcome{Refusal: effect.EntryBudgetExceeded}, nil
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
	m.pauses.atRecords = c.Kind == command.LargeTxn && len(c.Writes) > command.MaxBatch
	switch c.Kind {
	case command.Tick:
		out.Applied = true
	case command.RaiseLevel:
		m.state.Level = max(m.state.Level, c.Level())
		out.Applied = true
	case command.SetMode:
		out, err = m.setMode(c)
	case command.SetGate:
		out = m.setGate(c)
	case command.SetMajoritySync:
		out.Applied = m.state.setMajoritySync(command.MajoritySync(c.Number))
	case command.SetFreeze:
		out = m.setFreeze(c)
	case command.ResetTime:
		out.Applied, err = m.resetTime(uint64(c.Number))
	case command.EndRedating:
		out.Applied = m.endRedating(uint64(c.Number))
	case command.FeedSet:
		m.setFeed(c)
		out.Applied = true
	case command.FeedTrim:
		out.Applied, err = true, m.trim(uint64(c.Number))
	case command.FeedKeepValues:
		m.setKeeping(c.Number != 0)
		out.Applied = true
	case command.FeedTrimValues:
		out.Applied, err = true, m.trimValues(uint64(c.Number))
	case command.DeleteRange:
		out, err = m.deleteRange(c)
	case command.Reclaim:
		out, err = m.reclaim(c)
	case command.TxnPiece:
		out, err = m.applyPiece(c)
	case command.Count:
		out.Applied, err = true, counting{m}.advance(int(c.Number))
	default:
		out, err = m.evaluate(c)
	}
	if err != nil {
		return effect.Outcome{}, err
	}
	m.overlay.accept()
	m.bytesReturned += out.BytesReturned()
	return out, nil
}

// exceedsEntryBudget reports whether a command must be retried in a later log entry, because the current entry has
// reached its limit on bytes processed and returned. It is true only for a command that may write or return far more
// bytes than its own size.
func (m *Machine) exceedsEntryBudget(c *command.Command) bool {
	return m.evaluator.Work+m.bytesReturned >= command.MaxOutput && c.MayAmplify()
}
