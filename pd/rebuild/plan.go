// Package rebuild plans how to restore the placement driver's etcd records. Each store has a backup copy of them
// (R51). The package is pure: it has no clock, I/O or state.
//
// A store updates and syncs its copy before it follows an instruction. So the newest copy includes every decision
// that any store has acted on. A driver can resume from that copy like a newly elected leader, and complete splits,
// moves and recoveries as usual. The plan adds only what can change without an instruction: the stores' boot numbers
// and the drivers' term numbers.
//
// A missing store may have acted on decisions that no available copy has. It must therefore be removed from the
// cluster for good. If it led a shard, its changes may have reached other replicas through Raft. shards.go finds such
// changes in those replicas' reports.
package rebuild

import (
	"fmt"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/lineage"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// Offer is what one store sends to a driver that has lost its etcd records: the store's identity, its copy of these
// records, and the list of its replicas.
type Offer = pdpb.OfferRecordsRequest

// Newest compares the copies of etcd's records that the stores have offered, and returns the offer with the newest
// copy. It returns nil if no store has a copy.
func Newest(offers []*Offer) (newest *Offer) {
	for _, o := range offers {
		if o.Copy.GetVersion() > newest.GetCopy().GetVersion() {
			newest = o
		}
	}
	return newest
}

// Input is what Make needs to plan the rebuild of a lost etcd. Each store has a backup copy of etcd's records. Offers
// has one item per store, which describes its copy and its replicas. Stores and Shards are the records in the newest
// copy.
type Input struct {
	Offers []*Offer
	Stores []*metapb.Store
	Shards []*metapb.Shard
	// Dead lists the stores that an administrator has declared permanently lost.
	Dead []uint64
}

// Plan holds the store and shard records to write to etcd in place of the lost ones. It may be carried out only if
// the field Obstacles is empty.
type Plan struct {
	Stores []*metapb.Store
	Shards []*metapb.Shard
	// TermBase is the offset to add to the rebuilt etcd's revisions. The drivers derive their term numbers, fences
	// and record versions from those revisions. The offset keeps all three above their values from before etcd was
	// lost.
	TermBase uint64
	// Notes tells the administrator about the plan's effects. Obstacles lists the reasons why the plan cannot be
	// carried out.
	Notes, Obstacles []string
}

// Make plans the rebuild of a lost etcd. It starts from the newest backup copy of the records, and corrects them to
// match the current state of the stores. It does not modify its input.
func Make(in Input) *Plan {
	p := &Plan{Stores: cloneAll(in.Stores), Shards: cloneAll(in.Shards), TermBase: termBase(in.Offers)}
	offers := slices.DeleteFunc(slices.Clone(in.Offers), func(o *Offer) bool { return removed(p.store(o.Identity.Store)) })
	for _, o := range offers {
		p.register(o.Identity)
	}
	p.ban(in.Dead, offers)
	p.requireAll(offers)
	p.checkAbandoned(offers)
	p.reconcileShards(offers)
	return p
}

func termBase(offers []*Offer) uint64 {
	var highest uint64
	for _, o := range offers {
		highest = max(highest, o.SeenTerm, o.Copy.GetTerm(), o.Copy.GetVersion())
	}
	return highest + ident.DriverTermJump
}

// register puts a running store's current boot number and address into the rebuilt etcd records. The plan must do
// this on the store's behalf, because a store registers only when it starts.
func (p *Plan) register(id *pdpb.RegisterRequest) {
	s := p.store(id.Store)
	if s == nil {
		s = &metapb.Store{Id: id.Store, DirectoryId: id.DirectoryId, State: metapb.StoreState_STORE_STATE_UP, Boot: id.Boot, Nonce: id.Nonce}
		p.Stores = append(p.Stores, s)
	}
	if s.DirectoryId != id.DirectoryId {
		p.refuse("the process at %s claims to be store %d, which has another data directory: stop it", id.Addr, id.Store)
		return
	}
	seen := &metapb.BootMark{Boot: s.Boot, Nonce: s.Nonce}
	if lineage.Check(seen, lineage.Claim{Boot: id.Boot, Nonce: id.Nonce, Ancestors: id.Ancestors}) != nil {
		p.refuse("store %d at %s runs on an old copy of its data directory: start it on the current one, or stop it and add --dead %d", id.Store, id.Addr, id.Store)
		return
	}
	s.Boot, s.Nonce = id.Boot, id.Nonce
	s.Addr, s.MetricsAddr, s.Labels = id.Addr, id.MetricsAddr, id.Labels
}

func (p *Plan) ban(dead []uint64, offers []*Offer) {
	for _, id := range dead {
		switch s := p.store(id); {
		case s == nil:
			p.refuse("the cluster has no store %d: correct --dead", id)
		case offered(offers, id):
			p.refuse("store %d runs: stop it, or remove it from --dead", id)
		case !removed(s):
			s.State = metapb.StoreState_STORE_STATE_REMOVED
			p.note("store %d is banned permanently, and changes of users and settings that only it has received are lost", id)
		}
	}
}

func (p *Plan) requireAll(offers []*Offer) {
	for _, s := range p.Stores {
		if !removed(s) && !offered(offers, s.Id) {
			p.refuse("store %d at %s has not called, and may have newer records: start it with this release and with this placement driver in --pd, "+
				"or add --dead %d if it is lost for good", s.Id, s.Addr, s.Id)
		}
	}
}

// checkAbandoned refuses to rebuild etcd from backup copies that have missed updates. Drivers of release 0.4 or older
// do not update the stores' copies. A store marks its copy as abandoned when such a driver leads. The mark is ignored
// if another store has a copy from a later leader.
func (p *Plan) checkAbandoned(offers []*Offer) {
	var last uint64
	for _, o := range offers {
		last = max(last, o.Copy.GetTerm())
	}
	if slices.ContainsFunc(offers, func(o *Offer) bool { return o.Copy.GetAbandoned() && o.Copy.Term == last }) {
		p.refuse("the copies are out of date, because a placement driver of release 0.4 or older has led since: put a driver's directory back, or restore a backup")
	}
}

func (p *Plan) store(id uint64) *metapb.Store {
	if i := slices.IndexFunc(p.Stores, func(s *metapb.Store) bool { return s.Id == id }); i >= 0 {
		return p.Stores[i]
	}
	return nil
}

func (p *Plan) note(format string, args ...any) {
	p.Notes = append(p.Notes, fmt.Sprintf(format, args...))
}

func (p *Plan) refuse(format string, args ...any) {
	p.Obstacles = append(p.Obstacles, fmt.Sprintf(format, args...))
}

func removed(s *metapb.Store) bool { return s.GetState() == metapb.StoreState_STORE_STATE_REMOVED }

func offered(offers []*Offer, store uint64) bool {
	return slices.ContainsFunc(offers, func(o *Offer) bool { return o.Identity.Store == store })
}

func cloneAll[M proto.Message](all []M) (clones []M) {
	for _, m := range all {
		clones = append(clones, proto.CloneOf(m))
	}
	return clones
}
