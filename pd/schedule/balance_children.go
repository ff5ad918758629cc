package schedule

import (
	"fmt"
	"slices"
	"time"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/text/plural"
	"github.com/miruvor/miruvor/pd/cluster"
	"github.com/miruvor/miruvor/pd/placement"
)

// child is a shard that a split has created while this driver led.
type child struct {
	born time.Time
	// stores are those on which it began. They are nil once it has moved, or is too old to be scattered.
	stores []ident.StoreID
}

// observeChildren notes the new shards. The shards that the driver found at its start never count as new, so neither an
// upgrade nor a failover moves anything.
func (h *History) observeChildren(survey *cluster.Survey) {
	if h.lastOldShard == 0 && len(survey.Shards) > 0 {
		h.lastOldShard = survey.Shards[len(survey.Shards)-1].ID
	}
	children := make(map[ident.ShardID]child, len(h.children))
	for i := range survey.Shards {
		sh := &survey.Shards[i]
		if sh.ID <= h.lastOldShard {
			continue
		}
		c, known := h.children[sh.ID]
		if !known {
			c = child{survey.At, sh.Hosts}
		}
		if !slices.Equal(c.stores, sh.Hosts) || survey.At.Sub(c.born) > scatterUntil {
			c.stores = nil
		}
		children[sh.ID] = c
	}
	h.children = children
}

// scatterChildren gives the stores of a cluster that grows by splits their partners. Both children of a split begin on
// the parent's stores, so splits alone would never add a partner. A child moves at most once for this reason.
func (ps *pass) scatterChildren(targets []int) {
	if len(ps.history.children) == 0 {
		return
	}
	ps.probes = maxProbes
	for i := range ps.Shards {
		sh := &ps.Shards[i]
		c := ps.history.children[sh.ID]
		if c.stores == nil || ps.At.Sub(c.born) < scatterAfter || !ps.movable(i) || !ps.canSend(sh) || ps.FromIsolation(sh) {
			continue
		}
		if ps.full(false) || ps.probes < 0 {
			return
		}
		ps.scatter(i, targets)
	}
}

// scatter plans to move one replica of shard i away from a store that has too many shards in common with another of the
// shard's stores. If that upsets the balance, the target later gives up another replica.
func (ps *pass) scatter(i int, targets []int) {
	sh := &ps.Shards[i]
	bestFrom, bestTo, bestGain := -1, -1, 0
	for j := range sh.Peers {
		from := ps.Place(sh.Peers[j].Store())
		if from < 0 || ps.holdsLeaderOn(sh, from) {
			continue
		}
		var buffer [8]ident.StoreID
		q := &placement.Question{Shard: sh, Staying: otherVoters(sh, ps.Stores[from].ID, buffer[:0])}
		if !ps.crowded(from, q.Staying, len(targets)) {
			continue
		}
		ps.probes -= len(targets) / hostProbes
		overlap := ps.Overlap(q, from)
		for _, to := range targets {
			// The target may end up with one replica more than the source has now, or else it is a store that is meant
			// to have few.
			if ps.Load(to)+ps.Burden(sh)/ps.ReplicaWeight(to) > ps.Load(from)+2*gapShare*ps.Burden(sh)/ps.ReplicaWeight(from) {
				continue
			}
			if gain := overlap - ps.Overlap(q, to); gain > bestGain && ps.MayBalance(from, to, sh.Bytes) && ps.mayReplace(sh, from, to) {
				bestFrom, bestTo, bestGain = from, to, gain
			}
		}
	}
	if bestGain > 0 {
		ps.move(i, bestFrom, bestTo, fmt.Sprintf("the shard comes from a split, and the shards of store %v depend on too few of its %s",
			ps.Stores[bestFrom].ID, plural.Of(ps.Partners(bestFrom), "partner")))
	}
}

// crowded reports whether a store has far more than an even part of its shards in common with one of the others.
func (ps *pass) crowded(at int, others []ident.StoreID, stores int) bool {
	even := float64(len(others)*ps.Accounts[at].Replicas) / float64(max(1, min(placement.TargetPartners, stores-1)))
	return slices.ContainsFunc(others, func(id ident.StoreID) bool {
		return float64(ps.Shared(at, ps.Place(id))) > max(1, crowdedShare*even)
	})
}
