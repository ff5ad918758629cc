package shardtest

import (
	"fmt"
	"slices"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/shard/fsm"
	"github.com/miruvor/miruvor/shard/raftlog"
	"github.com/miruvor/miruvor/shard/raftmsg"
)

// maxRounds bounds the iterations of Group.run, in case the group never becomes idle.
const maxRounds = 1000

// The method "run" delivers messages and lets the replicas work, until the group is idle. It skips any activity that
// the test has paused.
func (g *Group) run() error {
	for range maxRounds {
		moved := g.deliver()
		for _, m := range g.members {
			if m.replica == nil {
				continue
			}
			moved = g.runWorker(m) || moved
			moved = g.record(m) || moved
			applied, err := g.apply(m)
			if err != nil {
				return err
			}
			moved = applied || moved
		}
		if !moved {
			return nil
		}
	}
	return fmt.Errorf("the group is still busy after %d rounds", maxRounds)
}

func (g *Group) holds(what string, n int) bool { return g.held[hold{what, link{from: n}}] }

// runWorker acts as the worker: it persists the changes to the Raft log, and then sends the replica's messages.
func (g *Group) runWorker(m *member) bool {
	if g.holds("turns", m.number) || !m.replica.HasWork() {
		return false
	}
	m.replica.Ready(&m.out)
	g.dispatch(m)
	return true
}

func (g *Group) dispatch(m *member) {
	for _, f := range m.out.Frames {
		m.persist(f)
	}
	for _, reply := range m.out.Replies {
		m.replica.Persisted(reply, &m.out)
	}
	for _, s := range m.out.Sends {
		// Copy the entries, as a real network would. The members would otherwise share memory (P-19).
		s.Entries = slices.Clone(s.Entries)
		g.flight = append(g.flight, s)
	}
	m.votes = append(m.votes, m.out.Votes...)
	m.applies = append(m.applies, m.out.Applies...)
	for _, q := range m.out.Reads {
		q.Done(q)
	}
	m.out.Reset()
}

// record persists all pending votes.
func (g *Group) record(m *member) bool {
	if g.holds("votes", m.number) || len(m.votes) == 0 {
		return false
	}
	for _, v := range m.votes {
		m.replica.VoteRecorded(v.HardState, &m.out)
	}
	m.votes = nil
	g.dispatch(m)
	return true
}

// apply applies all of a member's waiting entries, as a store would. It writes them to the engine in one batch, and
// then answers their requests.
func (g *Group) apply(m *member) (bool, error) {
	if g.holds("applies", m.number) || len(m.applies) == 0 {
		return false, nil
	}
	b := m.engine.NewBatch()
	defer b.Release()
	at := make([]raftlog.Position, len(m.applies))
	for i := range m.applies {
		if err := m.machine.Apply(&m.applies[i].Run); err != nil {
			return true, err
		}
		at[i] = m.machine.State().Applied
	}
	if err := m.machine.Flush(b); err != nil {
		return true, err
	}
	if err := m.engine.Commit(b, false); err != nil {
		return true, err
	}
	m.machine.Committed()
	for i := range m.applies {
		m.replica.Applied(&m.applies[i], at[i])
		complete(m.applies[i].Bound)
	}
	m.applies = nil
	return true, nil
}

func complete(all []fsm.Bound) {
	for _, b := range all {
		for _, p := range b.Proposals {
			p.Done(p)
		}
	}
}

// deliver delivers the messages in transit, except on links that the test has paused.
func (g *Group) deliver() bool {
	flight := g.flight
	g.flight = nil
	moved := false
	for _, s := range flight {
		l := link{storeOf(s.From), storeOf(s.To)}
		if g.held[hold{"messages", l}] {
			g.flight = append(g.flight, s)
			continue
		}
		moved = true
		if to := g.members[l.to-1]; !g.cut[l] && to.replica != nil {
			to.replica.Step(s.Generation, s.Message)
		}
	}
	return moved
}

// tick advances the time of the given members by one tick, and runs the group until it is idle.
func (g *Group) tick(members []*member) error {
	g.clock += 50
	for _, m := range members {
		if m.replica != nil {
			m.replica.Tick()
		}
	}
	return g.run()
}

// elect makes a member campaign at once, as in a leadership transfer. A member that is already a candidate starts a
// new campaign.
func (g *Group) elect(m *member) error {
	term := m.replica.Status().Term
	m.replica.Step(generation, raftmsg.Message{Type: raftpb.MsgTimeoutNow, To: uint64(m.kept.Peer)})
	if m.replica.Status().Term == term {
		m.replica.Campaign()
	}
	if err := g.run(); err != nil {
		return err
	}
	if m.replica.Leads() {
		g.say("%d leads in term %d", m.number, m.replica.Status().Term)
	} else {
		g.say("%d does not lead", m.number)
	}
	return nil
}

func (g *Group) restart(m *member) error {
	err := m.start(g.config, true)
	if err == nil {
		g.tellStatus(m)
	}
	return err
}

// join sends a member's join request to all reachable members.
func (g *Group) join(m *member) error {
	for _, other := range g.members {
		if other != m && other.replica != nil && !g.cut[link{m.number, other.number}] {
			other.replica.Join(m.kept.Peer)
		}
	}
	return g.run()
}

func storeOf(peer uint64) int { return int(ident.PeerID(peer).Store()) }
