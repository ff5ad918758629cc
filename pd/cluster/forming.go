package cluster

import (
	"cmp"
	"slices"
	"time"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// maxOrders bounds one answer to a store; the next answer carries on.
const maxOrders = 256

// Orders lists what the store still has to do, judged by the promises and by
// what it reported in this term: nothing before its full report. An order is
// repeated until a report shows it as done.
func (v *View) Orders(to Session) []*pdpb.Order {
	s := v.stores[to.store]
	if s.session != to.number || !s.told {
		return nil
	}
	var orders []*pdpb.Order
	for _, sh := range v.shardsOf(s) {
		o := sh.order(s)
		if o == nil {
			o = v.admission(sh, s)
		}
		if o != nil && len(orders) < maxOrders {
			orders = append(orders, o)
		}
	}
	for _, o := range s.ordered {
		// It may have been formed anew since.
		if sh := v.shards[ident.ShardID(o.Shard.Id)]; sh.promised.Generation == o.Shard.Generation && len(orders) < maxOrders {
			orders = append(orders, o)
		}
	}
	return orders
}

// Stirs reports whether a shard that concerns the store is due to be formed, or
// to be promised something else, so that the keeper should look at once.
func (v *View) Stirs(from Session, now time.Time) bool {
	if !v.founded {
		return true // the first shards may have waited for this store to run
	}
	for _, sh := range v.shardsOf(v.stores[from.store]) {
		if v.isDue(sh, now) || v.resolve(sh, now) != nil {
			return true
		}
	}
	return false
}

// shardsOf lists the shards, by id, with which a store has to do: those of which
// it may host a voter, and those of which it has a replica. What a store is
// ordered depends on no other, so a report costs what the store has and not what
// the cluster has.
func (v *View) shardsOf(s *store) []*shard {
	all := make([]*shard, 0, len(s.replicas)+len(s.hosts))
	for _, sh := range s.hosts {
		all = append(all, sh)
	}
	for id := range s.replicas {
		if sh := v.shards[id]; sh != nil && s.hosts[id] == nil {
			all = append(all, sh)
		}
	}
	slices.SortFunc(all, func(a, b *shard) int { return cmp.Compare(a.id(), b.id()) })
	return all
}

// Order replaces what placement wants of stores beyond what follows from the
// promises.
func (v *View) Order(orders map[ident.StoreID][]*pdpb.Order) {
	for id, s := range v.stores {
		s.ordered = orders[id]
	}
}

func (sh *shard) order(s *store) *pdpb.Order {
	r := s.replicas[sh.id()]
	switch {
	case sh.ahead():
		return nil // etcd has lost a promise; a person must look
	case sh.sealing():
		return sh.sealOrder(s, r)
	case sh.mayAct(r):
		return &pdpb.Order{Shard: sh.promised, Step: &pdpb.Order_Unseal{Unseal: &pdpb.Unseal{Attempt: sh.promised.GetSeal().GetAttempt()}}}
	case sh.promised.Generation == 0 && sh.mayHost(s.id()) && sh.nameOn(s) == 0:
		return &pdpb.Order{Shard: sh.promised, Step: &pdpb.Order_Reserve{Reserve: &pdpb.Reserve{}}}
	case sh.promised.Generation > 0 && sh.begins(s.id()) && sh.mayHost(s.id()) && r != nil && !sh.entered(r):
		return &pdpb.Order{Shard: sh.promised, Step: &pdpb.Order_Form{Form: &pdpb.Form{}}}
	}
	return sh.orderOfMove(s, r)
}

// sealOrder has every store of the shard stop, whatever it has of it.
func (sh *shard) sealOrder(s *store, r *pdpb.ReplicaReport) *pdpb.Order {
	if !sh.mayHost(s.id()) || sh.isSealed(r) {
		return nil
	}
	return &pdpb.Order{Shard: sh.promised, Step: &pdpb.Order_Seal{
		Seal: &pdpb.Seal{Generation: sh.promised.Generation, Attempt: sh.promised.Seal.Attempt},
	}}
}

// Due lists the shards that were never formed and whose stores have all named
// their replicas.
func (v *View) Due(now time.Time) []*metapb.Shard {
	var due []*metapb.Shard
	for _, sh := range v.sortedShards() {
		if v.isDue(sh, now) {
			due = append(due, sh.promised)
		}
	}
	return due
}

func (v *View) isDue(sh *shard, now time.Time) bool {
	return sh.promised.Generation == 0 && !sh.ahead() && v.formation(sh, now) != nil
}

// Formation is how a shard that is due begins its first generation: all its
// stores are members, under the names that they reserved, and start empty. Nil
// if it is not due.
func (v *View) Formation(id ident.ShardID, now time.Time) *metapb.Formation {
	return v.formation(v.shards[id], now)
}

// formation does without stores that are gone: none has anything of the shard
// yet, and repair finds others in their place. But a shard whose stores are down
// for the most part waits: the first writes would have too few copies.
func (v *View) formation(sh *shard, now time.Time) *metapb.Formation {
	f := &metapb.Formation{Generation: 1}
	v.startEmpty(f, now)
	down := 0
	for _, id := range sh.promised.Stores {
		s := v.stores[ident.StoreID(id)]
		if s != nil && v.gone(s, now) {
			if v.state(s, now) == metapb.StoreState_STORE_STATE_DOWN {
				down++
			}
			continue
		}
		if s == nil || sh.nameOn(s) == 0 {
			return nil
		}
		f.Members = append(f.Members, &metapb.Peer{
			Id:    uint64(sh.nameOn(s)),
			Store: id,
			Role:  metapb.PeerRole_PEER_ROLE_VOTER,
		})
	}
	if len(f.Members) <= down {
		return nil
	}
	return f
}

// gone reports whether a store is not waited for any more.
func (v *View) gone(s *store, now time.Time) bool {
	state := v.state(s, now)
	return state == metapb.StoreState_STORE_STATE_DOWN || state == metapb.StoreState_STORE_STATE_REMOVED
}

// nameOn is the name that a store has reserved for its replica, as it told in
// this term, or zero. A name that the store cannot have minted counts as none.
func (sh *shard) nameOn(s *store) ident.PeerID {
	r := s.replicas[sh.id()]
	if !s.told || r == nil || r.State != pdpb.ReplicaState_REPLICA_STATE_RESERVED {
		return 0
	}
	if name := ident.PeerID(r.Peer); name.Store() == s.id() && uint64(name.Boot()) <= s.promised.Boot {
		return name
	}
	return 0
}

// entered reports whether a replica has begun the promised generation, even if
// it cannot go on in it.
func (sh *shard) entered(r *pdpb.ReplicaReport) bool {
	return r != nil && r.State != pdpb.ReplicaState_REPLICA_STATE_RESERVED && r.State != pdpb.ReplicaState_REPLICA_STATE_SEALED &&
		r.GetEpoch().GetGeneration() >= sh.promised.Generation
}

func (sh *shard) mayHost(id ident.StoreID) bool {
	for _, s := range sh.promised.Stores {
		if ident.StoreID(s) == id {
			return true
		}
	}
	return false
}

func (sh *shard) isMember(id ident.StoreID) bool {
	for _, m := range sh.promised.GetFormation().GetMembers() {
		if ident.StoreID(m.Store) == id {
			return true
		}
	}
	return false
}

// begins reports whether a store starts in the promised generation where its
// formation says: a member, or the one that has the base for the members.
func (sh *shard) begins(id ident.StoreID) bool {
	return sh.isMember(id) || sh.promised.Generation > 1 && ident.StoreID(sh.promised.GetFormation().GetSource()) == id
}

// ahead reports whether stores have gone on to a generation that was never
// promised: etcd was restored from an old copy. Nothing may be planned then.
func (sh *shard) ahead() bool { return sh.belief.reign.generation > sh.promised.Generation }
