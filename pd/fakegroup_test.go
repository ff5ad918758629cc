package pd

import (
	"math"
	"slices"
	"sync"

	"google.golang.org/protobuf/proto"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// fakeGroups are the Raft groups of fake stores that move: they do at once what
// a group would do in a while, and judge instructions as one does.
type fakeGroups struct {
	mu     sync.Mutex
	shards map[uint64]*fakeShard
	// steps is how many more changes of members and leaders they take.
	steps int
}

type fakeShard struct {
	generation uint32
	peers      []*metapb.Peer
	conf       uint64
	leader     uint64
	term       uint64
	fence      *metapb.Fence
	// bad is an instruction that must not have been given.
	bad string
}

func newFakeGroups() *fakeGroups {
	return &fakeGroups{shards: map[uint64]*fakeShard{}, steps: math.MaxInt}
}

// form begins a group, once.
func (g *fakeGroups) form(shard *metapb.Shard) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.shards[shard.Id] == nil {
		f := shard.Formation
		g.shards[shard.Id] = &fakeShard{generation: f.Generation, peers: f.Members, conf: 1, leader: f.Members[0].Id, term: 1, fence: &metapb.Fence{}}
	}
}

// report is what a store's replica of that name tells; nil if there is nothing
// to it yet.
func (g *fakeGroups) report(shard, name uint64, version uint64) *pdpb.ReplicaReport {
	g.mu.Lock()
	defer g.mu.Unlock()
	sh := g.shards[shard]
	if sh == nil {
		return &pdpb.ReplicaReport{Shard: shard, Peer: name, State: pdpb.ReplicaState_REPLICA_STATE_RESERVED}
	}
	r := &pdpb.ReplicaReport{Shard: shard, Peer: name, Epoch: &metapb.Epoch{Generation: sh.generation, Version: version}}
	if sh.peer(name) == nil {
		r.State = pdpb.ReplicaState_REPLICA_STATE_WAITING
		return r
	}
	r.State = pdpb.ReplicaState_REPLICA_STATE_RUNNING
	r.Term, r.Leader, r.Peers, r.ConfIndex, r.Fence = sh.term, sh.leader, sh.peers, sh.conf, sh.fence
	r.Applied, r.Durable, r.Commit, r.Bytes = sh.conf, sh.conf, sh.conf, 1000
	for _, p := range sh.peers {
		r.Followers = append(r.Followers, &pdpb.FollowerProgress{Peer: p.Id, Match: sh.conf, Active: true})
	}
	return r
}

// obey does what a leader is instructed, and reports whether that changed anything.
func (g *fakeGroups) obey(store uint64, instr *pdpb.Order) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	sh := g.shards[instr.Shard.Id]
	if sh == nil || g.steps == 0 || uint64(ident.PeerID(sh.leader).Store()) != store {
		return false
	}
	switch step := instr.Step.(type) {
	case *pdpb.Order_RaiseFence:
		changed := less(sh.fence, step.RaiseFence.Fence)
		if changed {
			sh.fence = step.RaiseFence.Fence
		}
		return changed
	case *pdpb.Order_Transfer:
		if p := sh.peer(step.Transfer.To); step.Transfer.ConfIndex == sh.conf && p.GetRole() == metapb.PeerRole_PEER_ROLE_VOTER {
			sh.leader, sh.term = p.Id, sh.term+1
			g.steps--
			return true
		}
	case *pdpb.Order_Change:
		if sh.change(step.Change) {
			g.steps--
			return true
		}
	}
	return false
}

func (sh *fakeShard) change(c *pdpb.Change) bool {
	if c.ConfIndex != sh.conf || less(c.Fence, sh.fence) {
		return false
	}
	peers := slices.Clone(sh.peers)
	for _, single := range c.Changes {
		at := slices.IndexFunc(peers, func(p *metapb.Peer) bool { return p.Id == single.Peer })
		p := &metapb.Peer{Id: single.Peer, Store: uint64(ident.PeerID(single.Peer).Store()), Role: metapb.PeerRole_PEER_ROLE_VOTER}
		if single.Kind == pdpb.PeerChangeKind_PEER_CHANGE_KIND_ADD_LEARNER {
			p.Role = metapb.PeerRole_PEER_ROLE_LEARNER
		}
		if at >= 0 {
			peers = slices.Delete(peers, at, at+1)
		}
		if single.Kind != pdpb.PeerChangeKind_PEER_CHANGE_KIND_REMOVE {
			peers = append(peers, p)
		} else if single.Peer == sh.leader {
			sh.bad = "the leader was removed"
		}
	}
	sh.peers, sh.conf, sh.fence = peers, sh.conf+1, c.Fence
	return true
}

func (sh *fakeShard) peer(name uint64) *metapb.Peer {
	i := slices.IndexFunc(sh.peers, func(p *metapb.Peer) bool { return p.Id == name })
	if i < 0 {
		return nil
	}
	return sh.peers[i]
}

func less(a, b *metapb.Fence) bool {
	return a.GetTerm() < b.GetTerm() || (a.GetTerm() == b.GetTerm() && a.GetNumber() < b.GetNumber())
}

// allow has the groups take so many steps more and then disregard instructions.
func (g *fakeGroups) allow(steps int) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.steps = steps
}

// still reports whether they have taken the steps that were allowed.
func (g *fakeGroups) still() bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.steps == 0
}

// look copies a group.
func (g *fakeGroups) look(shard uint64) fakeShard {
	g.mu.Lock()
	defer g.mu.Unlock()
	return *g.shards[shard]
}

// move is how a store with groups obeys.
func (s *fakeStore) move(instr *pdpb.Order) {
	id := instr.Shard.Id
	switch step := instr.Step.(type) {
	case *pdpb.Order_Form:
		s.groups.form(instr.Shard)
		s.changed[id] = true
	case *pdpb.Order_Create:
		if s.names[id] == 0 {
			s.reserve(instr.Shard)
		}
	case *pdpb.Order_Discard:
		if s.names[id] == step.Discard.Peer {
			delete(s.names, id)
			delete(s.replicas, id)
			s.discarded = append(s.discarded, id)
		}
	default:
		if s.groups.obey(s.identity.Store, instr) {
			s.changed[id] = true
		}
	}
}

// reportMoves tells of all replicas, as their groups are now.
func (s *fakeStore) reportMoves(report *pdpb.StoreReport) *pdpb.StoreReport {
	for id, name := range s.names {
		report.Replicas = append(report.Replicas, proto.CloneOf(s.groups.report(id, name, 1)))
	}
	report.Discarded, s.discarded = s.discarded, nil
	return report
}
