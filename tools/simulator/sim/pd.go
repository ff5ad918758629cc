package sim

import (
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/pd/cluster"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// pd is the placement driver's etcd, and who drives by it. What is decided is
// the product's: each driver has a pd/cluster.View of its own, and writes what
// follows from that if the record is still the one that it read. Nothing else
// keeps two drivers apart when shards are formed anew; the stores of a shard
// change under the leader's key besides (R23).
type pd struct {
	world *World
	// promised are the records of shard i at i-1, each with its revision.
	promised []promise
	registry []registered // in the order of versions
	versions uint64       // of the registry
	drivers  []*driver    // the newest last
	terms    uint64
	foreign  *foreignDriver // nil if none runs

	shards map[ident.PeerID]ident.ShardID // whose name it is
	formed bool                           // every member acts in the newest generation
	// moving: drivers move replicas, and are replaced now and then. Settling:
	// they finish what is under way.
	moving, settling bool
}

type promise struct {
	*metapb.Shard
	revision uint64
}

// registered is a store's record and the version that it got.
type registered struct {
	*metapb.Store
	version uint64
}

func newPD(w *World) *pd {
	p := &pd{world: w, shards: map[ident.PeerID]ident.ShardID{}}
	for i, members := range w.shape.members {
		s := &metapb.Shard{Id: uint64(i + 1), Version: 1}
		for _, m := range members {
			s.Stores = append(s.Stores, uint64(m+1))
		}
		p.promised = append(p.promised, promise{s, 1})
	}
	return p
}

// orderEvery is how often stores report to a driver.
const orderEvery = 20 * millisecond

func (p *pd) start() {
	p.lead()
	p.watch()
}

// newest is the driver that leads, unless it is dead and none has followed yet.
func (p *pd) newest() *driver { return p.drivers[len(p.drivers)-1] }

// watch looks, for the plots, how far the shards are, and has the stores report.
func (p *pd) watch() {
	p.formed = p.allAct()
	if p.moving && !p.settling && p.world.odds(0.01) {
		p.failover()
	}
	for _, n := range p.world.nodes {
		n.report()
	}
	p.world.after(orderEvery, p.watch)
}

func (p *pd) allAct() bool {
	for i, members := range p.world.shape.members {
		if p.promised[i].Generation == 0 || p.sealing(ident.ShardID(i+1)) {
			return false
		}
		for _, m := range members {
			if !p.world.nodes[m].acts(p.promised[i].Shard) {
				return false
			}
		}
	}
	return true
}

// acts reports whether the node's replica acts in the promised generation.
func (n *node) acts(s *metapb.Shard) bool {
	for _, r := range n.reports() {
		if r.Shard == s.Id {
			return r.State != pdpb.ReplicaState_REPLICA_STATE_RESERVED && r.State != pdpb.ReplicaState_REPLICA_STATE_SEALED &&
				r.Epoch.GetGeneration() == s.Generation
		}
	}
	return false
}

// generation is the newest promised one of a shard.
func (p *pd) generation(id ident.ShardID) uint32 { return p.promised[id-1].Generation }

func (p *pd) sealing(id ident.ShardID) bool { return p.promised[id-1].sealing() }

func (p promise) sealing() bool { return p.GetSeal().GetState() == metapb.SealState_SEAL_STATE_SEALING }

// register takes in a new life of a store, through the driver that leads. One
// that does not lead any more hears of it when it reads.
func (p *pd) register(n *node) {
	p.versions++
	r := registered{&metapb.Store{
		Id: uint64(n.id), Addr: n.id.String(), State: metapb.StoreState_STORE_STATE_UP,
		Boot: n.local.Boot.Boot, Nonce: n.local.Boot.Nonce, DirectoryId: n.local.Identity.DirectoryId,
	}, p.versions}
	p.registry = append(slices.DeleteFunc(p.registry, func(r registered) bool { return r.Id == uint64(n.id) }), r)
	if len(p.drivers) > 0 && !p.newest().dead {
		p.newest().view.PromiseStore(proto.CloneOf(r.Store), r.version)
	}
}

// lead begins the term of another driver. The one before may not know yet.
func (p *pd) lead() {
	w := p.world
	p.terms++
	d := &driver{pd: p, number: p.terms, heard: map[ident.StoreID]bool{}, moves: map[ident.ShardID]*move{}}
	d.view = cluster.New(clusterID, &pdpb.ClusterSettings{ReplicationFactor: uint32(w.shape.replicas)}, p.terms, w.wallTime())
	d.view.SetTiming(drivenTiming)
	w.releases.install(d)
	d.read()
	d.view.PromiseFounded()
	p.drivers = append(p.drivers, d)
	w.mark('D', p.terms)
	w.say("placement driver %d leads", d.number)
	d.round()
}

// drivenTiming fits elections of 100 to 200 ms.
var drivenTiming = cluster.Timing{
	Disconnected: 200 * time.Millisecond,
	Leaderless:   500 * time.Millisecond, Gone: 900 * time.Millisecond, Grace: 450 * time.Millisecond, Patience: 1200 * time.Millisecond,
}

// wallTime is virtual time as the view takes it.
func (w *World) wallTime() time.Time {
	return time.Unix(1_700_000_000, 0).Add(time.Duration(w.now) * time.Microsecond)
}

// replace writes a record if it is still the one at the revision.
func (p *pd) replace(next *metapb.Shard, revision uint64) bool {
	id := ident.ShardID(next.Id)
	was := p.promised[id-1]
	if was.revision != revision {
		return false
	}
	w := p.world
	p.promised[id-1] = promise{proto.CloneOf(next), revision + 1}
	w.mark('F', next.Id, uint64(next.Generation), next.GetSeal().GetAttempt(), uint64(next.GetSeal().GetState()), uint64(len(next.Stores)))
	w.say("promised: %v", next)
	switch {
	case next.Generation > max(1, was.Generation):
		w.reformed++
		w.witness.reformed(id, next.Formation)
	case next.Generation == was.Generation:
		p.parted(id, was.Stores, next.Stores)
	}
	return true
}

// parted looks at the stores that leave a shard while its generation lasts.
func (p *pd) parted(id ident.ShardID, was, stores []uint64) {
	for _, store := range was {
		if !slices.Contains(stores, store) {
			p.world.belongs.dropped(id, ident.StoreID(store))
			p.world.departed++
		}
	}
}
