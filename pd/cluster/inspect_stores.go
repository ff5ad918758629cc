package cluster

import (
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// StoreFacts describes one store.
type StoreFacts struct {
	ID     ident.StoreID
	Record *metapb.Store
	// Stats holds the statistics that the store reported last, or nil.
	Stats *pdpb.StoreStats
	// State is the store's state as etcd records it. If the store has stopped reporting, it is DISCONNECTED or DOWN
	// instead.
	State metapb.StoreState
	// Shards counts the shards whose records list the store.
	Shards int

	// Silence is the time since the store's last report. If there was no report, it counts from the store's
	// registration or the start of this driver's term.
	Silence time.Duration
	// Joined says that the store first registered in this driver's term. Reported says that it has reported in this
	// term.
	Joined, Reported bool
	// Connected is set while the store's last report is recent. HungUp is set once the store's heartbeat stream has
	// ended.
	Connected, HungUp bool
	// Awaited is set if this driver has only just become leader, and the store has not reported yet. The store may
	// still be trying to reach the previous leader.
	Awaited bool

	// Slow is true if the store's writes are much slower than those of other stores. A store that reconnects often
	// counts as unsteady for a while, and UnsteadyFor is the remaining time. The schedulers avoid both slow and
	// unsteady stores.
	Slow        bool
	UnsteadyFor time.Duration
	// SinceRebuildStep is the time since the store last made progress in rebuilding a replica whose data is not
	// trusted.
	SinceRebuildStep time.Duration

	// OldCopy is set if the store last tried to register from an old copy of its data directory. It is the error with
	// which the store was refused.
	OldCopy error
	// Replacement describes the store's request to be replaced, if something blocks that request. Otherwise it is
	// nil.
	Replacement *BlockedReplacement
}

// BlockedReplacement describes a store that can neither start nor be replaced. The field Cause says why it cannot
// start, and the field Obstacle why it cannot be replaced.
type BlockedReplacement struct {
	Cause         string
	Obstacle      error
	NeedsApproval bool
}

// Removed reports whether the store has left the cluster for good.
func (f StoreFacts) Removed() bool { return f.State == metapb.StoreState_STORE_STATE_REMOVED }

// Stores describes all stores, including removed stores, ordered by ID.
func (in Inspector) Stores() (all []StoreFacts) {
	for _, s := range in.view.sortedStores() {
		all = append(all, in.Store(s.id()))
	}
	return all
}

// Store describes one store. The result is zero if etcd has no record of it.
func (in Inspector) Store(id ident.StoreID) StoreFacts {
	v, s, now := in.view, in.view.stores[id], in.now
	if s == nil {
		return StoreFacts{}
	}
	f := StoreFacts{
		ID:               id,
		Record:           s.record,
		Stats:            s.stats,
		State:            v.state(s, now),
		Shards:           len(s.hosts),
		Silence:          v.silence(s, now),
		Joined:           !s.joined.IsZero(),
		Reported:         !s.lastReport.IsZero(),
		Connected:        v.connected(s, now),
		HungUp:           s.absent,
		Awaited:          v.unheard(s, now),
		Slow:             v.present(s, now) && s.storeHealth.slow(now),
		SinceRebuildStep: now.Sub(s.rebuildAdvancedAt),
		OldCopy:          s.oldCopy,
	}
	if v.present(s, now) && s.storeHealth.unsteady(now) {
		f.UnsteadyFor = flapTime - now.Sub(s.storeHealth.lastArrival())
	}
	if r := s.replace; r != nil && r.obstacle != nil {
		f.Replacement = &BlockedReplacement{r.cause, r.obstacle, errors.Is(r.obstacle, errNeedsApproval) && !r.approved}
	}
	return f
}

// ReplicaFacts is a store's last report of one replica.
type ReplicaFacts struct {
	Shard  ident.ShardID
	Report *pdpb.ReplicaReport
	// Unrecorded is set if etcd does not know the shard.
	Unrecorded bool
}

// Replicas lists a store's replicas, ordered by shard. The store must have a record in etcd. Parents and children of
// splits are left out while they do not serve.
func (in Inspector) Replicas(id ident.StoreID) []ReplicaFacts {
	reports := in.view.stores[id].replicas
	all := make([]ReplicaFacts, 0, len(reports))
	for _, shard := range slices.Sorted(maps.Keys(reports)) {
		if in.view.dormant[shard] == nil {
			all = append(all, ReplicaFacts{shard, reports[shard], in.view.shards[shard] == nil})
		}
	}
	return all
}

// OverdueInstructions counts, for each connected store, the instructions that the store has not carried out within
// the given grace period. That period restarts when the shard's record changes or the store connects.
func (in Inspector) OverdueInstructions(grace time.Duration) map[ident.StoreID]int {
	v, now := in.view, in.now
	overdue := map[ident.StoreID]int{}
	for _, sh := range v.shards {
		if now.Sub(sh.updatedAt) <= grace {
			continue
		}
		for _, id := range sh.record.Stores {
			s := v.stores[ident.StoreID(id)]
			if v.connected(s, now) && !s.absent && now.Sub(s.fullReportAt) > grace && sh.instruction(s) != nil {
				overdue[s.id()]++
			}
		}
	}
	return overdue
}

// Successor returns the store that has taken over the given store's address (R75), or zero. It also returns how many
// replicas of the given store have not been rebuilt yet.
func (in Inspector) Successor(of ident.StoreID) (id ident.StoreID, leftToRebuild int) {
	former := in.view.stores[of]
	if successor := in.view.successorOf(former, in.now); successor != nil {
		return successor.id(), in.view.leftToRebuild(former)
	}
	return 0, 0
}

// IsSuccession takes stores that share an address, and reports whether each is the replacement of the one before. If
// so, at most one of them is running, and the shared address is harmless.
func (in Inspector) IsSuccession(ids []ident.StoreID) bool {
	var last *store
	for _, id := range ids {
		if s := in.view.stores[id]; last == nil || s.fullReportAt.After(last.fullReportAt) {
			last = s
		}
	}
	return !slices.ContainsFunc(ids, func(id ident.StoreID) bool {
		s := in.view.stores[id]
		return !isSameLine(s.record, last.record) || (s != last && s.lastReport.After(last.fullReportAt))
	})
}

// StopGrant returns the store that has permission to stop, or zero. It also returns a description of that permission,
// which other stores get as the reason why they may not stop.
func (in Inspector) StopGrant() (holder ident.StoreID, description string) {
	return in.view.StopHolder(in.now), in.view.describeGrant(in.now)
}

// Conflicts lists the processes that were recently refused as suspected clones of a store, ordered by address. A
// process is left out if the driver has accepted it in the meantime.
func (in Inspector) Conflicts() (all []Conflict) {
	v := in.view
	for _, addr := range slices.Sorted(maps.Keys(v.conflicts)) {
		c := v.conflicts[addr]
		s := v.stores[c.Store]
		if admitted := v.present(s, in.now) && s.record.Addr == addr; !admitted && in.now.Sub(c.at) <= conflictShown {
			all = append(all, c)
		}
	}
	return all
}
