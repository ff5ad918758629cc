// Package rebuild plans how the placement driver's records are rebuilt from the stores (R51). It is pure: it has no
// clock, I/O or state.
//
// Each store syncs a copy of all records before it follows an instruction that derives from them. No store has
// therefore acted on records that are newer than the newest copy among all stores. A driver that resumes from that
// copy is in the position of a new leader, and completes splits, moves and recoveries by the usual rules. The plan
// only adds what changes without an instruction: the boots of stores and the numbers of terms.
//
// A missing store may have had a newer copy, so it must be banned. Changes that this store made as a shard's leader
// may still have reached other stores through Raft. shards.go finds such changes in the other stores' reports.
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

// Offer is what one store reports for a rebuild: its identity, its copy of the records and its replicas.
type Offer = pdpb.OfferRecordsRequest

// Newest returns the offer with the newest copy of the records, or nil if no store has a copy.
func Newest(offers []*Offer) (newest *Offer) {
	for _, o := range offers {
		if o.Copy.GetVersion() > newest.GetCopy().GetVersion() {
			newest = o
		}
	}
	return newest
}

// Input holds the offers of one cluster's stores, and the records from the offer that Newest has chosen.
type Input struct {
	Offers []*Offer
	Stores []*metapb.Store
	Shards []*metapb.Shard
	// Dead lists the stores that an administrator has declared permanently lost.
	Dead []uint64
}

// Plan holds the records that a rebuild writes. It must not be carried out unless the field Obstacles is empty.
type Plan struct {
	Stores []*metapb.Store
	Shards []*metapb.Shard
	// TermBase is the offset for future term numbers. It exceeds all earlier term numbers, so that new fences and
	// record versions exceed all earlier ones too.
	TermBase uint64
	// Notes and Obstacles are sentences for the administrator.
	Notes, Obstacles []string
}

// Make returns the plan. It does not modify its input.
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

// register records a store's current boot in the plan. A running store that has registered with the lost driver does
// not register again by itself.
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

// checkAbandoned refuses the rebuild if a driver of an old release has led since the newest copy was made. Such a
// driver does not update the stores' copies, so the copies may lack its changes.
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
