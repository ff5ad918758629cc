package raftlog_test

import (
	"fmt"
	"io"
	"log"
	"maps"
	"slices"
	"testing"
	"testing/cryptotest"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/shard/raftlog"
	"github.com/miruvor/miruvor/shard/raftmsg"
)

// The contract tests say what the product relies on in go.etcd.io/raft v3.7.0,
// and what it must guard against, over the log that it uses. Each runs a group
// by hand, with the settings that every replica has, and fails when an upgrade
// changes what it pins. The rules they stand for are those of docs/internals/recovery.md.

// group is a Raft group in one goroutine. Nothing moves until a test says so.
type group struct {
	t       *testing.T
	members map[uint64]*member
	net     []raftmsg.Message

	// drop tells which messages get lost; nil loses none.
	drop func(raftmsg.Message) bool
	// change adjusts the settings of members that are born after it.
	change func(*raft.Config)

	delivered int // messages that arrived
	storms    int // times that messages chased each other without end
}

// member is one incarnation of a replica.
type member struct {
	g     *group
	id    uint64
	node  *raft.RawNode
	store *storage

	conf    raftmsg.ConfState // of the applied state
	at      raftlog.Position  // of the applied state
	history []string          // what was applied: index/term:data
	reads   []raft.ReadState

	// lazy members apply nothing; what they should stays in undone.
	lazy   bool
	undone []*raftpb.Message

	// slow members never hear that what they append is written.
	slow bool

	// lend, if not nil, sees every message before it is processed.
	lend func(*raftpb.Message)
}

// storage is the log under test. A test may have it offer a snapshot, or lie
// about the hard state.
type storage struct {
	*raftlog.Log
	offer func() raftmsg.Snapshot
	hard  *raftmsg.HardState
}

func (s *storage) Snapshot() (*raftpb.Snapshot, error) {
	if s.offer == nil {
		return s.Log.Snapshot()
	}
	return new(s.offer()).Raft(), nil
}

func (s *storage) InitialState() (*raftpb.HardState, *raftpb.ConfState, error) {
	hard, conf, err := s.Log.InitialState()
	if s.hard != nil {
		hard = s.hard.Raft()
	}
	return hard, conf, err
}

// start returns a group whose members begin at the same state: index 1 of
// term 1.
func start(t *testing.T, ids ...uint64) *group {
	t.Helper()
	g := empty(t)
	for _, id := range ids {
		g.join(id, raftlog.Position{Index: 1, Term: 1}, ids...)
	}
	return g
}

// empty returns a group without members. Election timeouts come from
// crypto/rand: the seed makes them the same in every run.
func empty(t *testing.T) *group {
	t.Helper()
	cryptotest.SetGlobalRandom(t, 1)
	return &group{t: t, members: map[uint64]*member{}}
}

// join adds a member that has applied up to a position and kept no log.
func (g *group) join(id uint64, at raftlog.Position, voters ...uint64) *member {
	return g.start(id, at, confOf(voters...), raftlog.New(1, 1, ident.PeerID(id), at, confOf(voters...), 0))
}

// resume adds a member that goes on with what was kept of its log.
func (g *group) resume(id uint64, at raftlog.Position, conf raftmsg.ConfState, kept raftlog.Persisted) *member {
	g.t.Helper()
	l, err := raftlog.Restore(kept, at, conf, 0)
	if err != nil {
		g.t.Fatal(err)
	}
	return g.start(id, at, conf, l)
}

func (g *group) start(id uint64, at raftlog.Position, conf raftmsg.ConfState, l *raftlog.Log) *member {
	return g.run(id, at, conf, &storage{Log: l})
}

func (g *group) run(id uint64, at raftlog.Position, conf raftmsg.ConfState, s *storage) *member {
	config := raft.Config{
		ID: id, ElectionTick: 10, HeartbeatTick: 1, Storage: s,
		MaxSizePerMsg: 1 << 20, MaxInflightMsgs: 64,
		AsyncStorageWrites: true, CheckQuorum: true, PreVote: true,
		DisableProposalForwarding: true, StepDownOnRemoval: true,
		Logger: &raft.DefaultLogger{Logger: log.New(io.Discard, "", 0)}, //nolint:forbidigo // etcd-raft's own logger writes to no other
	}
	if g.change != nil {
		g.change(&config)
	}
	node, err := raft.NewRawNode(&config)
	if err != nil {
		g.t.Fatal(err)
	}
	m := &member{g: g, id: id, node: node, store: s, conf: conf, at: at}
	g.members[id] = m
	return m
}

// kill takes a member away for good.
func (g *group) kill(ids ...uint64) {
	for _, id := range ids {
		delete(g.members, id)
	}
}

// settle delivers messages until none is left.
func (g *group) settle() {
	for range 1000 {
		for _, id := range slices.Sorted(maps.Keys(g.members)) {
			g.members[id].ready()
		}
		if len(g.net) == 0 {
			return
		}
		arriving := g.net
		g.net = nil
		for _, m := range arriving {
			to := g.members[m.To]
			if to == nil || (g.drop != nil && g.drop(m)) {
				continue
			}
			g.delivered++
			to.step(m)
			to.ready()
		}
	}
	g.storms++
	g.net = nil
}

// tick lets time pass for the members named, settling after every tick.
func (g *group) tick(ticks int, ids ...uint64) {
	for range ticks {
		for _, id := range ids {
			if m := g.members[id]; m != nil {
				m.node.Tick()
			}
		}
		g.settle()
	}
}

// elect makes a member the leader.
func (g *group) elect(id uint64) *member {
	g.t.Helper()
	m := g.members[id]
	g.do(m.node.Campaign())
	g.settle()
	if !m.leads() {
		g.t.Fatalf("member %d was not elected", id)
	}
	return m
}

// successor lets time pass for the members named until one of them leads, at
// most so many ticks.
func (g *group) successor(ticks int, ids ...uint64) *member {
	g.t.Helper()
	for range ticks {
		g.tick(1, ids...)
		for _, id := range ids {
			if g.members[id].leads() {
				return g.members[id]
			}
		}
	}
	g.t.Fatalf("none of %v was elected within %d ticks", ids, ticks)
	return nil
}

func (g *group) do(err error) {
	g.t.Helper()
	if err != nil {
		g.t.Fatal(err)
	}
}

// propose commits as far as the messages reach.
func (m *member) propose(data ...string) {
	m.g.t.Helper()
	for _, d := range data {
		m.g.do(m.node.Propose([]byte(d)))
		m.g.settle()
	}
}

// read starts a read round under a context.
func (m *member) read(context string) {
	m.node.ReadIndex([]byte(context))
	m.g.settle()
}

// reconfigure proposes a change: positive ids are added, negative removed.
func (m *member) reconfigure(ids ...int64) {
	m.g.t.Helper()
	m.g.do(m.node.ProposeConfChange(changeOf(ids...)))
	m.g.settle()
}

func changeOf(ids ...int64) *raftpb.ConfChangeV2 {
	var change raftmsg.ConfChangeV2
	for _, id := range ids {
		single := raftmsg.ConfChangeSingle{Type: raftpb.ConfChangeAddNode, NodeID: uint64(id)}
		if id < 0 {
			single = raftmsg.ConfChangeSingle{Type: raftpb.ConfChangeRemoveNode, NodeID: uint64(-id)}
		}
		change.Changes = append(change.Changes, single)
	}
	return change.Raft()
}

func (m *member) leads() bool { return m.node.BasicStatus().RaftState == raft.StateLeader }

func (m *member) joint() bool { return len(m.conf.VotersOutgoing) > 0 }

// step hands over a message. What etcd-raft refuses gets lost, as in the
// product.
func (m *member) step(message raftmsg.Message) { _ = m.node.Step(message.Raft()) }

// ready does all that the member wants done.
func (m *member) ready() {
	for m.node.HasReady() {
		r := m.node.Ready()
		m.reads = append(m.reads, r.ReadStates...)
		for _, message := range r.Messages {
			if m.lend != nil {
				m.lend(message)
			}
			switch message.GetTo() {
			case raft.LocalAppendThread:
				m.append(message)
			case raft.LocalApplyThread:
				m.apply(message)
			default:
				m.send(message)
			}
		}
	}
}

// send puts a copy on the wire: etcd-raft keeps the slices of what it is given.
func (m *member) send(message *raftpb.Message) {
	var c raftmsg.Message
	m.g.do(c.Unmarshal(new(raftmsg.MessageOf(message)).Marshal()))
	m.g.net = append(m.g.net, c)
}

// append does what a store's segments do.
func (m *member) append(message *raftpb.Message) {
	hard := raftmsg.HardStateOf(message)
	if message.Snapshot != nil {
		meta := raftmsg.MessageOf(message).Snapshot.Metadata
		m.at, m.conf = raftlog.Position{Index: meta.Index, Term: meta.Term}, meta.ConfState
		m.store.Log = raftlog.New(1, 1, ident.PeerID(m.id), m.at, m.conf, hard.Term)
	}
	m.store.Append(hard, message.Entries)
	m.answer(message.Responses)
}

// apply does what an applier does.
func (m *member) apply(message *raftpb.Message) {
	if m.lazy {
		m.undone = append(m.undone, message)
		return
	}
	for _, e := range message.Entries {
		m.at = raftlog.Position{Index: e.GetIndex(), Term: e.GetTerm()}
		m.history = append(m.history, m.take(e))
		m.store.Applied(m.at, &m.conf)
	}
	m.answer(message.Responses)
}

// wake applies what a lazy member left undone.
func (m *member) wake() {
	m.lazy = false
	undone := m.undone
	m.undone = nil
	for _, message := range undone {
		m.apply(message)
	}
}

// take applies an entry and returns what history says of it.
func (m *member) take(e *raftpb.Entry) string {
	if e.GetType() == raftpb.EntryNormal {
		return fmt.Sprintf("%d/%d:%s", e.GetIndex(), e.GetTerm(), e.Data)
	}
	var change raftmsg.ConfChangeV2
	m.g.do(change.Unmarshal(e.Data))
	m.conf = raftmsg.ConfStateOf(m.node.ApplyConfChange(change.Raft()))
	return fmt.Sprintf("%d/%d:conf", e.GetIndex(), e.GetTerm())
}

func (m *member) answer(responses []*raftpb.Message) {
	for _, response := range responses {
		switch {
		case response.GetTo() != m.id:
			m.send(response)
		case !m.slow:
			_ = m.node.Step(response)
		}
	}
}

// kept is what the segments would hold of the member.
func (m *member) kept() raftlog.Persisted {
	image := m.store.Image()
	return raftlog.Persisted{
		Shard: image.Shard, Generation: image.Generation, Peer: image.Peer,
		Base: image.Base, HardState: image.HardState, Entries: image.Entries,
	}
}

func (m *member) lastIndex() uint64 {
	last, err := m.store.LastIndex()
	m.g.do(err)
	return last
}

func (m *member) applied(what string) bool { return slices.Contains(m.history, what) }

func confOf(voters ...uint64) raftmsg.ConfState { return raftmsg.ConfState{Voters: voters} }

// emptyAppend tells an append that carries no entry, only news of the commit
// index.
func emptyAppend(m raftmsg.Message) bool { return m.Type == raftpb.MsgApp && len(m.Entries) == 0 }

// panicOf runs f and returns what it panicked with.
func panicOf(f func()) (text string) {
	defer func() {
		if r := recover(); r != nil {
			text = fmt.Sprint(r)
		}
	}()
	f()
	return ""
}
