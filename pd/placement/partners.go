package placement

import (
	"slices"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/pd/cluster"
)

// TargetPartners is how many partners a store should have. Two stores are partners if they have replicas of the same
// shard.
//
// Only its partners can rebuild a dead store, so twelve do that three times as fast as four. But a shard of three
// replicas stops if two partners fail together. Among 100 stores, that is 12 % of all pairs with twelve partners, and
// almost every pair if replicas are placed at random.
const TargetPartners = 12

// partnerTable says which stores will be partners once all running operations are done. Stores that are gone or
// draining have no partners. Most passes move nothing, so the counts are built on first use.
type partnerTable struct {
	// targets has the future stores of the shards that have an operation.
	targets map[ident.ShardID][]ident.StoreID
	// shared[a][b] counts the shards that two stores, given by index, have in common. It has no zeros.
	shared []map[int]int
}

// PutTarget records on which stores a shard will be after its operation.
func (pc *PlanContext) PutTarget(sh *cluster.ShardInfo, stores []ident.StoreID) {
	t := &pc.partners
	if t.shared != nil {
		pc.countPartners(pc.futureStores(sh, nil), -1)
		pc.countPartners(stores, 1)
	}
	if t.targets == nil {
		t.targets = map[ident.ShardID][]ident.StoreID{}
	}
	t.targets[sh.ID] = stores
}

// Partners returns how many partners the store at the given index has.
func (pc *PlanContext) Partners(at int) int { return len(pc.sharedBy(at)) }

// Shared returns how many shards two stores, given by index, have in common.
func (pc *PlanContext) Shared(a, b int) int { return pc.sharedBy(a)[b] }

// Overlap scores a store as the place for a replica of q.Shard; less is better. The score is the number of other shards
// that the store has in common with each staying store, so a new partner is best. If both stores have enough partners,
// it is instead the worst choice, except for a partner that already has twice its part of the store's shards.
func (pc *PlanContext) Overlap(q *Question, at int) int {
	own := 0
	if q.Shard.Peer(pc.Stores[at].ID) != nil {
		own = 1
	}
	sum := 0
	for _, id := range q.Staying {
		other := pc.Place(id)
		if other < 0 {
			continue
		}
		if n := pc.Shared(at, other) - own; n > 0 {
			sum += n
		} else if min(pc.Partners(at), pc.Partners(other))-own >= TargetPartners {
			sum += 2*len(q.Staying)*pc.Accounts[at].Replicas/TargetPartners + 1
		}
	}
	return sum
}

func (pc *PlanContext) sharedBy(at int) map[int]int {
	t := &pc.partners
	if t.shared == nil {
		t.shared = make([]map[int]int, len(pc.Stores))
		for i := range t.shared {
			t.shared[i] = map[int]int{}
		}
		var buffer [8]ident.StoreID
		for i := range pc.Shards {
			pc.countPartners(pc.futureStores(&pc.Shards[i], buffer[:0]), 1)
		}
	}
	return t.shared[at]
}

func (pc *PlanContext) futureStores(sh *cluster.ShardInfo, buffer []ident.StoreID) []ident.StoreID {
	if stores, found := pc.partners.targets[sh.ID]; found {
		return stores
	}
	return storesOf(sh, buffer)
}

// countPartners adds a shard on the given stores to the table if n is 1, and subtracts it if n is -1.
func (pc *PlanContext) countPartners(stores []ident.StoreID, n int) {
	var buffer [8]int
	places := buffer[:0]
	for _, id := range stores {
		places = append(places, pc.Place(id))
	}
	places = slices.DeleteFunc(places, func(at int) bool { return at < 0 || pc.Stores[at].Gone() || pc.Stores[at].Draining })
	for _, a := range places {
		shared := pc.partners.shared[a]
		for _, b := range places {
			if a == b {
				continue
			}
			shared[b] += n
			if shared[b] == 0 {
				delete(shared, b)
			}
		}
	}
}
