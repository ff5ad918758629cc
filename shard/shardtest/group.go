package shardtest

import (
	"fmt"
	"slices"
	"strings"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/shard"
	"github.com/miruvor/miruvor/shard/engine/mem"
	"github.com/miruvor/miruvor/shard/fsm"
	"github.com/miruvor/miruvor/shard/raftlog"
	"github.com/miruvor/miruvor/shard/raftmsg"
)

// Every test group uses this shard ID and this generation. Raft terms in this generation begin at 1.
const (
	theShard   = ident.ShardID(7)
	generation = 1
)

// Group is all replicas of one shard and the network between them.
type Group struct {
	members []*member // member number n is at index n-1
	config  shard.Config
	clock   uint64

	flight []shard.Message // the messages in transit, in the order sent
	cut    map[link]bool   // the links that a network partition has cut; their messages are lost
	held   map[hold]bool

	output strings.Builder // what the current block of commands in the test file has printed
}

// link is one direction between two members.
type link struct{ from, to int }

// hold names one activity that a test has paused. The field "what" is one of:
//   - "messages": the delivery of messages from one member to another
//   - "turns": a member's Raft processing
//   - "applies": a member's applying of entries
//   - "votes": a member's syncing of votes
type hold struct {
	what string
	link
}

// NewGroup returns a group of n voters. The group elects a leader after a timeout, or when the test asks for one.
func NewGroup(n int, c shard.Config) (*Group, error) {
	g := &Group{cut: map[link]bool{}, held: map[hold]bool{}, config: c, clock: 1_000_000}
	g.config.Clock = func() uint64 { return g.clock }
	var conf raftmsg.ConfState
	for i := 1; i <= n; i++ {
		conf.Voters = append(conf.Voters, uint64(ident.NewPeerID(ident.StoreID(i), 1, 1)))
	}
	for i := 1; i <= n; i++ {
		m, err := newMember(i, conf)
		if err == nil {
			err = m.start(g.config, false)
		}
		if err != nil {
			return nil, err
		}
		g.members = append(g.members, m)
	}
	return g, nil
}

func (g *Group) say(format string, args ...any) { fmt.Fprintf(&g.output, format+"\n", args...) }

// member is one replica of the test group, together with the storage and queues that a real store would provide for
// it.
type member struct {
	number int
	lives  uint64

	// These fields survive a crash.
	engine *mem.Engine
	kept   raftlog.Persisted // the Raft log as the member has persisted it

	// These fields are lost in a crash.
	replica *shard.Replica
	machine *fsm.Machine
	out     shard.Outbox
	applies []shard.Apply
	votes   []shard.Vote
	pending int // the number of requests that this member has not answered yet
}

// newMember creates a member whose data is empty, and whose log starts at index 1.
func newMember(number int, conf raftmsg.ConfState) (*member, error) {
	m := &member{number: number, engine: mem.New(mem.Options{})}
	space, err := m.engine.CreateSpace()
	if err != nil {
		return nil, err
	}
	base := raftlog.Position{Index: 1, Term: 1}
	state := fsm.State{Generation: generation, Applied: base}
	b := m.engine.NewBatch()
	defer b.Release()
	if err := fsm.Bootstrap(b, space, state, fsm.Configuration{Index: 1, ConfState: conf}); err != nil {
		return nil, err
	}
	peer := ident.NewPeerID(ident.StoreID(number), 1, 1)
	m.kept = raftlog.Persisted{
		Shard: theShard, Generation: generation, Peer: peer, Base: base,
		HardState: raftmsg.HardState{Term: 1, Commit: 1},
	}
	return m, m.engine.Commit(b, true)
}

// start starts the member from its persisted state.
func (m *member) start(c shard.Config, resumed bool) error {
	space := m.engine.Spaces()[1]
	view, err := m.engine.View(space)
	if err != nil {
		return err
	}
	state, conf, err := fsm.Load(view)
	if err != nil {
		return err
	}
	log, err := raftlog.Restore(m.kept, state.Applied, conf.ConfState, 1)
	if err != nil {
		return err
	}
	m.lives++
	id := shard.Identity{Shard: theShard, Generation: generation, Peer: m.kept.Peer}
	m.replica, err = shard.NewReplica(id, log, state.Applied, conf, m.lives<<40|1, resumed, c)
	if err != nil {
		return err
	}
	m.machine = fsm.NewMachine(theShard, m.kept.Peer, view, state, conf)
	m.persist(m.replica.Image())
	return nil
}

// crash simulates a crash of the member's process. The engine's data and the persisted Raft log survive.
func (m *member) crash() {
	m.engine = m.engine.ProcessCrash()
	m.replica, m.machine = nil, nil
	m.out = shard.Outbox{}
	m.applies = nil
	m.votes = nil
	m.pending = 0
}

// lose deletes a crashed member's log. The member will restart with a new ID and only its applied state (R6).
func (m *member) lose() error {
	view, err := m.engine.View(m.engine.Spaces()[1])
	if err != nil {
		return err
	}
	defer view.Release()
	state, _, err := fsm.Load(view)
	if err != nil {
		return err
	}
	m.kept = raftlog.Persisted{
		Shard: theShard, Generation: generation,
		Peer:      ident.NewPeerID(ident.StoreID(m.number), ident.Boot(m.lives+1), 1),
		Base:      state.Applied,
		HardState: raftmsg.HardState{Term: state.Applied.Term, Commit: state.Applied.Index},
	}
	return nil
}

// waiting counts the requests that have no response yet.
func (g *Group) waiting() int {
	n := 0
	for _, m := range g.members {
		n += m.pending
	}
	return n
}

// persist stands in for a write to a store's Raft log files. It applies the log update f to m.kept.
func (m *member) persist(f raftlog.Frame) {
	if f.Kind == raftlog.Image {
		m.kept.Base, m.kept.HardState = f.Base, f.HardState
		m.kept.Entries = slices.Clone(f.Entries)
		return
	}
	if !f.HardState.IsEmpty() {
		m.kept.HardState = f.HardState
	}
	if len(f.Entries) > 0 {
		below := f.Entries[0].GetIndex() - m.kept.Base.Index - 1
		m.kept.Entries = append(slices.Clone(m.kept.Entries[:below]), f.Entries...)
	}
}
