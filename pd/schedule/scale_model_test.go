package schedule

import (
	"fmt"
	"math"
	"slices"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/pd/cluster"
	"github.com/miruvor/miruvor/pd/placement"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/shard/partition"
)

const (
	fleetShardBytes = 1 << 30
	// fleetCopyRate is what a store's outgoing snapshots share each second: the default of
	// --snapshot-bytes-per-second.
	fleetCopyRate = 64 << 20
	// fleetRequests is how many reads, and as many writes, each shard serves per second under load.
	fleetRequests = 100
)

// fleet simulates stores for a real cluster.View. Unlike model, it exchanges the messages of the
// heartbeat stream. A store reports as kvnode's reporter does: once a second its own figures, and
// every replica whose report has changed. Elections and changes of members take no time.
type fleet struct {
	tb     testing.TB
	now    time.Time
	view   *cluster.View
	stores []*fleetStore // by id, from 1
	groups []*fleetGroup // by id, from 1
	loaded bool
	// peers counts the replica IDs given.
	peers uint64
}

type fleetStore struct {
	id        ident.StoreID
	session   cluster.Session
	replicas  map[uint64]*fleetReplica
	discarded []uint64
	dead      bool
}

type fleetReplica struct {
	peer uint64
	// sent is its last report, made at a version of its group.
	sent    *pdpb.ReplicaReport
	version int
}

// fleetGroup is the Raft group of a shard. Its version grows with every change.
type fleetGroup struct {
	record                            *metapb.Shard
	peers                             []*metapb.Peer
	fence                             *metapb.Fence
	leader, term, conf, index, served uint64
	// learner is the replica that receives a snapshot, zero if none does.
	learner, received uint64
	version           int
}

// newFleet returns a new cluster in three zones.
func newFleet(tb testing.TB, stores, shards int) *fleet {
	f := &fleet{tb: tb, now: time.Unix(1_800_000_000, 0)}
	f.view = cluster.New(1, &pdpb.ClusterSettings{ReplicationFactor: 3}, 1, f.now)
	f.view.SetLevel(level.Newest)
	for i := range stores {
		f.addStore(uint64(i + 1))
	}
	ranges := partition.Even(shards)
	for i, on := range firstStores(f.view.Survey(f.now).Stores, placement.Rules{}.WithDefaults(), shards) {
		f.addGroup(&metapb.HashRange{First: uint32(ranges[i].First), Last: uint32(ranges[i].Last)}, on)
	}
	f.view.SetBootstrapped()
	for _, s := range f.stores {
		report := f.report(s)
		report.Full = true
		f.must(f.view.ApplyReport(s.session, report, f.now))
	}
	return f
}

func (f *fleet) must(err error) {
	f.tb.Helper()
	if err != nil {
		f.tb.Fatal(err)
	}
}

func (f *fleet) addStore(id uint64) {
	f.view.ApplyStore(&metapb.Store{
		Id: id, Addr: fmt.Sprintf("store-%d:7600", id), State: metapb.StoreState_STORE_STATE_UP, Boot: 1, Labels: map[string]string{"zone": fmt.Sprint(id % 3)},
	}, id)
	session, err := f.view.Connect(&pdpb.RegisterRequest{Cluster: 1, Store: id, Boot: 1, NewestLevel: uint32(level.Newest)})
	f.must(err)
	f.stores = append(f.stores, &fleetStore{id: ident.StoreID(id), session: session, replicas: map[uint64]*fleetReplica{}})
}

func (f *fleet) addGroup(hashes *metapb.HashRange, stores []int) {
	record := &metapb.Shard{Id: uint64(len(f.groups) + 1), Range: hashes, Version: 1, Generation: 1}
	g := &fleetGroup{record: record, term: 2, conf: 1, index: 10_000_000, served: 10_000_000, version: 1}
	for _, id := range stores {
		s := f.stores[id-1]
		record.Stores = append(record.Stores, uint64(s.id))
		g.peers = append(g.peers, &metapb.Peer{Id: f.create(s, record.Id), Store: uint64(s.id), Role: metapb.PeerRole_PEER_ROLE_VOTER})
	}
	g.leader = g.peers[0].Id
	record.Formation = &metapb.Formation{Generation: 1, Members: g.peers, Level: uint32(level.Newest)}
	f.groups = append(f.groups, g)
	f.view.ApplyShard(record, f.now)
}

// create returns the ID of a store's replica of a shard, which it makes if there is none.
func (f *fleet) create(s *fleetStore, shard uint64) uint64 {
	if s.replicas[shard] == nil {
		f.peers++
		s.replicas[shard] = &fleetReplica{peer: uint64(ident.NewPeerID(s.id, 1, f.peers))}
	}
	return s.replicas[shard].peer
}

// kill ends a store for good. One of the followers takes over each shard that it led.
func (f *fleet) kill(s *fleetStore) {
	s.dead = true
	f.view.Hangup(s.session)
	for shard, r := range s.replicas {
		if g := f.groups[shard-1]; g.leader == r.peer {
			others := withoutPeer(g.peers, r.peer)
			g.elect(others[int(shard)%len(others)].Id)
		}
	}
}

// advance lets one second pass in the groups.
func (f *fleet) advance() {
	f.now = f.now.Add(time.Second)
	sending := map[ident.StoreID][]*fleetGroup{}
	for _, g := range f.groups {
		if f.loaded {
			g.index += fleetRequests
			g.served += fleetRequests
			g.version++
		}
		if g.learner != 0 {
			sending[g.leaderStore()] = append(sending[g.leaderStore()], g)
		}
	}
	for _, groups := range sending {
		for _, g := range groups {
			g.received += fleetCopyRate / uint64(len(groups))
			g.version++
			if g.received >= fleetShardBytes {
				g.learner, g.received = 0, 0
			}
		}
	}
}

func (f *fleet) report(s *fleetStore) *pdpb.StoreReport {
	report := &pdpb.StoreReport{
		StoresVersion: uint64(len(f.stores)), Discarded: s.discarded,
		Stats: &pdpb.StoreStats{CapacityBytes: 1 << 40, AvailableBytes: 1 << 39, LogBytes: 1 << 26, LogLimitBytes: 1 << 28, WriteMicros: 200, MaxReplicas: 256},
	}
	s.discarded = nil
	for shard, r := range s.replicas {
		g := f.groups[shard-1]
		if r.version == g.version {
			continue
		}
		r.version = g.version
		if next := g.report(r.peer, f.loaded); next.Applied != r.sent.GetApplied() || !proto.Equal(next, r.sent) {
			r.sent = next
			report.Replicas = append(report.Replicas, next)
		}
	}
	return report
}

// report has the fields of a store's. Under load, each leader has one open transaction.
func (g *fleetGroup) report(peer uint64, loaded bool) *pdpb.ReplicaReport {
	r := &pdpb.ReplicaReport{Shard: g.record.Id, Peer: peer, Epoch: &metapb.Epoch{Generation: 1, Version: 1}}
	if peer == g.learner {
		r.Receiving = &pdpb.SnapshotProgress{Peer: g.leader, Bytes: g.received, TotalBytes: fleetShardBytes}
	}
	if peer == g.learner || !slices.ContainsFunc(g.peers, func(p *metapb.Peer) bool { return p.Id == peer }) {
		r.State = pdpb.ReplicaState_REPLICA_STATE_WAITING
		return r
	}
	r.State, r.Level = pdpb.ReplicaState_REPLICA_STATE_RUNNING, uint32(level.Newest)
	r.Term, r.Leader = g.term, g.leader
	r.Peers, r.ConfIndex, r.Fence = g.peers, g.conf, g.fence
	r.Applied, r.Durable, r.Commit = g.index, g.index, g.index
	r.Keys, r.Bytes, r.LogBytes = fleetShardBytes/128, fleetShardBytes, 1<<19
	if peer != g.leader {
		return r
	}
	r.ReadsServed, r.WritesServed = g.served, g.served
	for _, p := range withoutPeer(g.peers, peer) {
		progress := &pdpb.FollowerProgress{Peer: p.Id, Match: g.index, Active: true}
		if p.Id == g.learner {
			progress.Match = 0
		}
		r.Followers = append(r.Followers, progress)
	}
	if loaded {
		r.Txns = &pdpb.TxnReport{Open: 1, OpenBytes: 200, OldestAgeMs: 2, OldestHome: math.MaxUint32 - g.record.Range.Last}
	}
	return r
}

func (f *fleet) obey(s *fleetStore, instr *pdpb.Order) {
	shard := instr.Shard.Id
	switch g := f.groups[shard-1]; {
	case instr.GetCreate() != nil:
		f.create(s, shard)
	case instr.GetDiscard() != nil:
		delete(s.replicas, shard)
		s.discarded = append(s.discarded, shard)
	case g.leaderStore() != s.id:
	case instr.GetRaiseFence() != nil:
		g.fence = instr.GetRaiseFence().Fence
		g.version++
	case instr.GetTransfer().GetConfIndex() == g.conf:
		g.elect(instr.GetTransfer().To)
	case instr.GetChange().GetConfIndex() == g.conf:
		g.change(instr.GetChange())
	}
}

func (g *fleetGroup) leaderStore() ident.StoreID { return ident.PeerID(g.leader).Store() }

func (g *fleetGroup) elect(leader uint64) {
	g.leader = leader
	g.term++
	g.version++
}

func (g *fleetGroup) change(c *pdpb.Change) {
	for _, single := range c.Changes {
		g.peers = withoutPeer(g.peers, single.Peer)
		p := &metapb.Peer{Id: single.Peer, Store: uint64(ident.PeerID(single.Peer).Store()), Role: metapb.PeerRole_PEER_ROLE_VOTER}
		if single.Kind == pdpb.PeerChangeKind_PEER_CHANGE_KIND_ADD_LEARNER {
			p.Role = metapb.PeerRole_PEER_ROLE_LEARNER
			g.learner = p.Id
		}
		if single.Kind != pdpb.PeerChangeKind_PEER_CHANGE_KIND_REMOVE {
			g.peers = append(g.peers, p)
		}
	}
	g.index++
	g.conf, g.fence = g.index, c.Fence
	g.version++
}

func withoutPeer(peers []*metapb.Peer, id uint64) []*metapb.Peer {
	return slices.DeleteFunc(slices.Clone(peers), func(p *metapb.Peer) bool { return p.Id == id })
}
