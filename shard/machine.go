package shard

import (
	"cmp"
	"errors"
	"fmt"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/invariant"
	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/engine"
	"github.com/miruvor/miruvor/shard/raftlog"
)

// Machine applies a shard's entries to its space. It belongs to one applier.
//
// Effects go into a batch that the applier fills from many machines and
// commits once; until then commands of the same batch see each other through
// the overlay.
type Machine struct {
	shard ident.ShardID
	peer  ident.PeerID
	view  engine.View

	// Nothing is applied beyond the change by which peer left the group (R23).
	state    State
	conf     Configuration
	overlay  overlay
	expiry   expiries
	sessions sessions
	made     int    // bytes of the values that the entry's commands made, even if taken back
	told     int    // bytes of former values among their outcomes
	loaded   bool   // what is kept beside the state has been read
	changed  bool   // conf, since it was kept
	key      []byte // scratch
	value    []byte // scratch
}

// Apply is a run of committed entries on its way to the machine, with the
// proposals of this replica that they carry.
type Apply struct {
	Replica *Replica
	Entries []raftpb.Entry
	Bound   []Bound
	Relief  Relief // may be nil

	// changes are the configurations that the machine came to, in order.
	changes []reconfigured
	// beyond are the proposals of entries behind the one that removed the
	// replica: it will not see what they come to.
	beyond []Bound
	reply  []raftpb.Message // to the replica, once the run is applied
	time   uint64           // the shard's, behind the run
	newest level.Level      // of the replica's Config; zero: that of this build
}

// Bound ties the proposals of one entry to its index.
type Bound struct {
	Index     uint64
	Proposals []*Proposal // in the order of the entry's commands
}

// Relief keeps and commits what a machine has come to, and tells it so, when that has
// become much amidst a run.
type Relief interface{ Relieve(m *Machine) error }

// MaxEffects bounds the values that an entry makes, as far as its commands tell, and
// from when on those of a machine are committed before it goes on. A few bytes can
// make megabytes, on all replicas, and again after each start.
const MaxEffects = 16 << 20

// Bytes is the size of the entries' data.
func (a *Apply) Bytes() int {
	bytes := 0
	for i := range a.Entries {
		bytes += len(a.Entries[i].Data)
	}
	return bytes
}

// Boundary reports whether the run is a boundary entry, with which its batch must
// end (L5).
func (a *Apply) Boundary() bool { return len(a.Entries) == 1 && isBoundary(&a.Entries[0]) }

func isBoundary(e *raftpb.Entry) bool {
	return e.Type == raftpb.EntryNormal && command.IsBoundary(e.Data)
}

// NewMachine returns the machine of a replica whose space holds state s and
// configuration c. It keeps the view until Close.
func NewMachine(shard ident.ShardID, peer ident.PeerID, view engine.View, s State, c Configuration) *Machine {
	s.Level = level.Of(s.Level)
	return &Machine{shard: shard, peer: peer, view: view, state: s, conf: c, sessions: newSessions(defaultSessionLimits)}
}

// State is what the machine has applied, the current batch included.
func (m *Machine) State() State { return m.state }

// Configuration is the one that the machine has applied.
func (m *Machine) Configuration() Configuration { return m.conf }

// Space is where the machine writes.
func (m *Machine) Space() engine.Space { return m.view.Space() }

// Close releases the view.
func (m *Machine) Close() { m.view.Release() }

// Apply does the commands of a run and sets the outcomes of its proposals. Behind the
// last run of a batch comes Keep. An error is a fault: the store must stop.
func (m *Machine) Apply(run *Apply) error {
	if err := m.load(); err != nil {
		return fmt.Errorf("shard %v: %w", m.shard, err)
	}
	bound := run.Bound
	for i := range run.Entries {
		if m.conf.Left(m.peer) {
			run.Bound, run.beyond, bound = run.Bound[:len(run.Bound)-len(bound)], bound, nil
			break
		}
		e := &run.Entries[i]
		invariant.True(e.Index == m.state.Applied.Index+1,
			"machine of shard %v applies %d after %d", m.shard, e.Index, m.state.Applied.Index)
		var proposals []*Proposal
		if len(bound) > 0 && bound[0].Index == e.Index {
			proposals, bound = bound[0].Proposals, bound[1:]
		}
		if err := m.applyEntry(e, run, proposals); err != nil {
			return fmt.Errorf("shard %v, entry %d of term %d: %w", m.shard, e.Index, e.Term, err)
		}
		m.state.Applied = raftlog.Position{Index: e.Index, Term: e.Term}
		if run.Relief != nil && m.overlay.bytes >= MaxEffects {
			if err := run.Relief.Relieve(m); err != nil {
				return err
			}
		}
	}
	invariant.True(len(bound) == 0, "machine of shard %v: proposals bound to no entry of the run", m.shard)
	run.time = m.state.Time
	return nil
}

// Keep adds to the batch what the machine has come to, its data and all beside (R3):
// once, however many runs it has applied.
func (m *Machine) Keep(b engine.Batch) error {
	m.flushAll(b)
	b.Put(m.view.Space(), stateKey, m.state.encode())
	m.keepExpiries(b)
	m.keepSessions(b)
	if !m.changed {
		return nil
	}
	m.changed = false
	conf, err := m.conf.encode()
	if err != nil {
		return fmt.Errorf("shard %v: encode the configuration: %w", m.shard, err)
	}
	b.Put(m.view.Space(), confKey, conf)
	return nil
}

// load reads what the space keeps beside the state. The applier does it when it
// first applies, because nobody else may wait for the engine.
func (m *Machine) load() error {
	if m.loaded {
		return nil
	}
	if err := m.loadExpiries(); err != nil {
		return err
	}
	if err := m.loadSessions(); err != nil {
		return err
	}
	m.loaded = true
	return nil
}

// reconfigure takes the machine to the configuration that an entry makes.
func (m *Machine) reconfigure(e *raftpb.Entry, run *Apply) error {
	next, err := m.conf.after(e)
	var overruled *overruled
	if errors.As(err, &overruled) {
		return nil
	}
	if err != nil {
		return err
	}
	m.conf, m.changed = next.conf, true
	run.changes = append(run.changes, next)
	return nil
}

// raiseFence takes note of a fence that orders must not stand behind.
func (m *Machine) raiseFence(f Fence, run *Apply) {
	if m.conf.Fence.Less(f) {
		m.conf.Fence, m.changed = f, true
		run.changes = append(run.changes, reconfigured{conf: m.conf})
	}
}

// Committed tells the machine that the batch has been written.
func (m *Machine) Committed() { m.overlay.clear() }

func (m *Machine) applyEntry(e *raftpb.Entry, run *Apply, proposals []*Proposal) error {
	if e.Type != raftpb.EntryNormal {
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
		if err := level.Check("this store", cmp.Or(run.newest, level.Newest), h.Level); err != nil {
			return err
		}
	}
	m.sessions.writes, m.made, m.told = h.Count, 0, 0
	if err == nil {
		m.state.Time = max(m.state.Time, h.Time)
		m.state.Epoch = Epoch{Term: e.Term, Leader: h.Proposer}
	}
	var c command.Command
	n := 0
	for ; err == nil && d.Next(&c); n++ {
		if h.Level > m.state.Level && c.Kind != command.RaiseLevel { // L3
			if n < len(proposals) {
				proposals[n].Outcome = Outcome{Refusal: AboveLevel}
			}
			continue
		}
		if c.Kind == command.RaiseFence {
			m.raiseFence(c.Fence, run)
			continue
		}
		outcome, err := m.once(&c, e.Index)
		if err != nil {
			return err
		}
		if n < len(proposals) {
			proposals[n].Outcome = outcome
		}
	}
	m.sessions.settle(m.state.Time)
	// What cannot be decoded has no effect, on any replica; its proposer made
	// it, so it can only be damage in memory before it was proposed.
	invariant.True(len(proposals) == 0 || len(proposals) == n,
		"shard %v, entry %d: %d proposals wait for %d commands (%v)", m.shard, e.Index, len(proposals), n, d.Err())
	return nil
}
