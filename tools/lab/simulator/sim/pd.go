package sim

import (
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/pd/cluster"
	pdoperation "github.com/miruvor/miruvor/pd/operation"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// pd simulates etcd and the placement drivers. Each driver makes its decisions with its own instance of the real
// cluster.View, and writes to etcd by compare-and-swap.
//
// The simulator lets deposed drivers keep writing the steps of a recovery. So compare-and-swap alone must prevent
// conflicting steps. But only the leading driver may change the list of stores that can hold a shard's replicas
// (R23).
type pd struct {
	world *World
	// records holds the record of shard i at index i-1.
	records  []shardRecord
	registry []registered // the stores' records, in the order of their versions
	// versions counts the writes of store records to the simulated etcd. Each written record gets the count as its
	// version.
	versions uint64
	drivers  []*driver // the newest last
	terms    uint64
	foreign  *foreignDriver // a driver of another cluster; nil if none runs
	loss     etcdLoss

	formed bool // formed is set while every serving shard has started its newest generation on all its members.
	// While "moving" is set, the simulated drivers start random replica moves, and sometimes fail over. Once
	// "settling" is set too, no new moves or failovers begin. The drivers then only finish the moves in progress.
	moving, settling bool
}

type shardRecord struct {
	*metapb.Shard
	revision uint64
}

// registered is a store's record in the simulated etcd, with the version at which it was written.
type registered struct {
	*metapb.Store
	version uint64
}

func newPD(w *World) *pd {
	p := &pd{world: w}
	p.loss.pd = p
	for i, members := range w.shape.members {
		s := &metapb.Shard{Id: uint64(i + 1), Version: 1}
		switch {
		case w.shape.bank:
			s.Range = evenRange(i, w.shape.shards)
		case w.shape.splits:
			s.Range = wholeRange()
		}
		for _, m := range members {
			s.Stores = append(s.Stores, uint64(m+1))
		}
		p.records = append(p.records, shardRecord{s, 1})
	}
	return p
}

const reportEvery = 20 * millisecond

func (p *pd) start() {
	p.lead()
	p.watch()
}

// newest returns the driver that started last. That driver leads, unless it is dead.
func (p *pd) newest() *driver { return p.drivers[len(p.drivers)-1] }

// watch periodically makes the simulated stores report to a driver. Each time it updates p.formed, which says whether
// all shards have started on all their members.
func (p *pd) watch() {
	p.formed = p.allActive()
	if p.moving && !p.settling && p.world.odds(0.01) {
		p.failover()
	}
	for _, n := range p.world.nodes {
		n.report()
	}
	p.world.after(reportEvery, p.watch)
}

func (p *pd) allActive() bool {
	for i, members := range p.world.shape.members {
		if !p.records[i].Serves() {
			continue
		}
		if p.records[i].Generation == 0 || p.sealing(ident.ShardID(i+1)) {
			return false
		}
		for _, m := range members {
			if !p.world.nodes[m].isActive(p.records[i].Shard) {
				return false
			}
		}
	}
	return true
}

// isActive reports whether the simulated store has a replica of the shard s in generation s.Generation. A replica
// that is sealed, or that only has a reserved ID, does not count.
func (n *node) isActive(s *metapb.Shard) bool {
	for _, r := range n.reports() {
		if r.Shard == s.Id {
			return r.State != pdpb.ReplicaState_REPLICA_STATE_RESERVED && r.State != pdpb.ReplicaState_REPLICA_STATE_SEALED &&
				r.Epoch.GetGeneration() == s.Generation
		}
	}
	return false
}

// generation is a shard's generation in etcd.
func (p *pd) generation(id ident.ShardID) uint32 { return p.records[id-1].Generation }

func (p *pd) sealing(id ident.ShardID) bool { return p.records[id-1].sealing() }

func (p shardRecord) sealing() bool {
	return p.GetSeal().GetState() == metapb.SealState_SEAL_STATE_SEALING
}

// register registers a started store with the leading driver. Deposed drivers see the registration when they reload
// their records.
func (p *pd) register(n *node) {
	p.versions++
	r := registered{&metapb.Store{
		Id: uint64(n.id), Addr: n.id.String(), State: metapb.StoreState_STORE_STATE_UP,
		Boot: n.local.Boot.Boot, Nonce: n.local.Boot.Nonce, DirectoryId: n.local.Identity.DirectoryId,
	}, p.versions}
	p.registry = append(slices.DeleteFunc(p.registry, func(r registered) bool { return r.Id == uint64(n.id) }), r)
	p.loss.noteWrite()
	if len(p.drivers) > 0 && !p.newest().dead {
		p.newest().view.ApplyStore(proto.CloneOf(r.Store), r.version)
	}
}

// lead starts a new simulated placement driver as the leader. The previous driver is not told that it has been
// deposed.
func (p *pd) lead() {
	if p.loss.lost {
		return
	}
	w := p.world
	p.terms++
	d := &driver{pd: p, number: p.terms, heard: map[ident.StoreID]bool{}, moves: map[ident.ShardID]*move{}}
	settings := &pdpb.ClusterSettings{ReplicationFactor: uint32(w.shape.replicas), Durability: w.shape.created(), Reads: &metapb.Reads{Lease: w.shape.leases}}
	d.view = cluster.New(clusterID, settings, p.terms, w.wallTime())
	d.view.SetTiming(driverTiming)
	if w.shape.schedulers {
		d.view.SetDownAfter(600 * time.Millisecond)
		d.planner.controller = pdoperation.NewController()
	}
	w.releases.install(d)
	w.verification.install(d)
	d.read()
	d.view.SetBootstrapped()
	p.drivers = append(p.drivers, d)
	w.mark('D', p.terms)
	w.tracef("placement driver %d leads", d.number)
	d.round()
}

// driverTiming holds the placement driver's timeouts, scaled to the simulator's elections of 100 to 200 ms.
var driverTiming = cluster.Timing{
	Disconnected: 200 * time.Millisecond, Stalled: 300 * time.Millisecond,
	Leaderless: 500 * time.Millisecond, Gone: 900 * time.Millisecond, Grace: 450 * time.Millisecond, AbandonAfter: 1200 * time.Millisecond,
}

// wallTime returns the virtual time as a time.Time, which cluster.View needs.
func (w *World) wallTime() time.Time {
	return time.Unix(1_700_000_000, 0).Add(time.Duration(w.clockOffset+w.now) * time.Microsecond)
}

// replace writes a shard's record to the simulated etcd if the stored record still has the given revision. During a
// split, it atomically writes the records of the child shards too.
func (p *pd) replace(next *metapb.Shard, revision uint64, children ...*metapb.Shard) bool {
	id := ident.ShardID(next.Id)
	was := p.records[id-1]
	if was.revision != revision {
		return false
	}
	w := p.world
	p.records[id-1] = shardRecord{proto.CloneOf(next), revision + 1}
	w.mark('F', next.Id, uint64(next.Generation), next.GetSeal().GetAttempt(), uint64(next.GetSeal().GetState()), uint64(len(next.Stores)))
	w.tracef("stored in etcd: %v", next)
	p.storeChildren(next, children)
	p.loss.noteWrite()
	p.noteSplit(was.Shard, next)
	switch {
	case !next.Serves():
	case next.Generation > max(1, was.Generation):
		w.recovered++
		w.checker.recovered(id, next.Formation)
		if w.bank != nil {
			w.excuse(w.bank.calls, id, next.Formation)
		}
		if w.collections != nil {
			w.excuse(w.collections.calls, id, next.Formation)
		}
	case next.Generation == was.Generation:
		p.checkDroppedStores(id, was.Stores, next.Stores)
	}
	return true
}

// checkDroppedStores compares a shard's old and new list of stores in etcd, and checks that each dropped store was
// safe to remove. Both lists must belong to the same generation.
func (p *pd) checkDroppedStores(id ident.ShardID, was, stores []uint64) {
	for _, store := range was {
		if !slices.Contains(stores, store) {
			p.world.membership.checkDropped(id, ident.StoreID(store))
			p.world.departed++
		}
	}
}
